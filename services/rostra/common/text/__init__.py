"""Decodes and parses text.

``text_files``  decodes text files; ``document`` parses HCL and JSON, ``durations`` durations, ``base64_text`` base64
``patterns``    regular expressions, with limits
"""
