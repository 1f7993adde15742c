"""Faults of one machine: those that keep a client from taking new secrets, and damage to a file."""

import asyncio
import errno

from rostra.agent.admission.keys import NodeKeys
from rostra.common.admission.directory import AdmissionDirectory

from .site import MACHINE

DAMAGES = {"cut": lambda data: data[: len(data) // 2], "empty": lambda data: b"", "zeros": lambda data: bytes(len(data))}
REPLACED_FILES = ("admission/node.pem", "admission/authority.pem", "gossip/lan.keyring", "gossip/lan.peers")
REPLACED_FILES_OF_SERVERS = ("admission/secrets.json", "admission/authority-key.pem", "gossip/wan.keyring")
UNIQUE_FILES = ("admission/node.json", "admission/node-key.pem")
"""No other machine has these, so the agent must exit."""


def damage(file, how):
    file.write_bytes(DAMAGES[how](file.read_bytes()))


def fail_on(patch, machine, owner, name, error):
    real = getattr(owner, name)

    def failing(*arguments, **keywords):
        if MACHINE.get() is machine:
            raise OSError(error, "planted")
        return real(*arguments, **keywords)

    patch.setattr(owner, name, failing)


def full_disk(patch, machine):
    fail_on(patch, machine, NodeKeys, "store_renewal", errno.ENOSPC)


def closed_port(patch, machine):
    fail_on(patch, machine, asyncio, "open_connection", errno.ECONNREFUSED)


def old_epoch(patch, machine):
    """It takes the secrets, but never gets as far as noting their epoch."""
    fail_on(patch, machine, AdmissionDirectory, "write_credentials", errno.EIO)


HINDRANCES = {"full-disk": full_disk, "closed-port": closed_port, "old-epoch": old_epoch}
