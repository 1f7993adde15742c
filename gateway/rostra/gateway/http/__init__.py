"""The types of HTTP requests and responses, and their wire encoding.

``heads``     validates a request head; ``body_limits`` limits the size of its body
``browsers``  restricts requests from web pages
``request``   a parsed request, and the common parameters; ``request_token`` finds its token
``bodies``    decodes the JSON body of a write; ``charsets`` converts one that is not UTF-8
``render``    builds JSON responses; ``encoding`` writes JSON as Consul does
``response``  a response, and its wire encoding; ``compression`` applies gzip
"""
