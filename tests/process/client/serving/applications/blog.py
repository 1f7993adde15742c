"""A Django project with one query. It loads only while the file ``slow`` is absent from the working directory."""

import os
import time

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path

from rostra.client.serving.asgi import registered

while os.path.exists("slow"):
    print("loading", flush=True)
    time.sleep(0.1)

DATABASE = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="none", DATABASES={"default": DATABASE})


def page(request):
    with connection.cursor() as cursor:
        return HttpResponse(cursor.execute("SELECT 'ok'").fetchone()[0])


urlpatterns = [path("", page)]
wsgi = get_wsgi_application()
asgi = registered(get_asgi_application(), "shop", wait=0, ttl=600)
