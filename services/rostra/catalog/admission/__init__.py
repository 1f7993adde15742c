"""The catalog's part of admission (docs/design/admission.md).

``admissions``  makes invitations, and decides who joins
``reports``     records that a member has reported
``secrets``     keeps the secrets of the cluster in the log
"""
