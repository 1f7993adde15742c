"""Decodes and parses text.

``text_files``  decodes text files; ``document`` parses HCL and JSON, ``durations`` durations, ``base64_text`` base64
``typed_text``  preserves the bytes of command-line text
``patterns``    regular expressions, with limits
"""
