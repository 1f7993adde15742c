"""The warnings that fail a test only with ``--strict-deprecations``, which the stage ``newest`` gives.

A deprecated call still works. Elsewhere, such a warning would fail unrelated tests after each renewal of the lock file.
"""

CATEGORIES = ("DeprecationWarning", "PendingDeprecationWarning", "FutureWarning", "cryptography.utils.CryptographyDeprecationWarning")
FILTERS = [f"default::{category}" for category in CATEGORIES]
"""For pytest's ``filterwarnings`` or ``-W``. The warnings still appear in the summary."""
