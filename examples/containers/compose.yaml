# The five services, and two applications that find each other by DNS: docker compose up --build --detach
name: rostra-example

include:
  - path: [../../deploy/docker/compose-five.yaml, network.yaml]

x-application: &application
  image: python:3.15.3-slim-trixie
  restart: unless-stopped
  user: nobody
  read_only: true
  cap_drop: [ALL]
  volumes: [".:/app:ro"]
  networks: [applications]
  dns: 10.86.0.53 # rostra's DNS service, from network.yaml
  depends_on: [dns, gateway] # they stop last, so that the application can deregister

services:
  stock:
    <<: *application
    command: python /app/stock.py
  storefront:
    <<: *application
    command: python /app/storefront.py
    ports: ["127.0.0.1:8080:80"]
