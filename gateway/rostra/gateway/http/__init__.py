"""Requests and answers as values, and their bytes.

``heads``     checks of a request head; ``body_limits`` are those of its body
``browsers``  what web pages may request
``request``   a parsed request, and the common parameters; ``request_token`` finds its token
``bodies``    decodes the JSON body of a write; ``charsets`` converts one that is not UTF-8
``render``    answers with JSON; ``encoding`` is JSON as Consul writes it
``response``    a response, and its bytes; ``compression`` is gzip
"""
