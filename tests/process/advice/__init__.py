"""Each test creates a state, reads the advice for it, follows the words, and ends with a serving cluster and its data.

``tests/static/test_advice.py`` lists the messages, each with its test.
"""
