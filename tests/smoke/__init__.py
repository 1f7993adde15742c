"""Real processes in the quick tier. These tests need only Python: no root, no other program and no fixed port."""
