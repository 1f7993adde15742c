"""What a removed machine has, and what it tries with that."""

import asyncio
import contextlib
import itertools
import uuid
from functools import partial

from rostra.agent.admission.exchange import Admit, Renew, send_request
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import public_part
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.access import Invitation
from rostra.common.role_clients.access import AccessClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import RostraError
from rostra.gossip.storage import PoolStorage

from . import product
from .rules import is_management
from .site import MACHINE, Machine

TRY_AGAIN_S = 1.0


class Outcast:
    """``invitations`` are the secrets of those that were ever on the machine."""

    def __init__(self, machine, invitations):
        self.machine = machine
        self.invitations = dict.fromkeys(invitations)
        self.management_tokens = {}
        self.gossip_keys = set()
        self.authority_keys = set()
        self.is_stolen = False
        directory = AdmissionDirectory(machine.data)
        self._key = directory.key.read_bytes()
        self.identities = {machine.name: directory.read_credentials().token}
        """The names under which it was admitted, with their tokens."""
        self._others = {}
        """The tokens of other nodes."""
        self._numbers = itertools.count(1)
        self.read_disk()

    def read_disk(self):
        self.gossip_keys |= {*PoolStorage(self.machine.data / "gossip", "lan").load_keys()}
        if (file := AdmissionDirectory(self.machine.data).authority_key).exists():
            self.authority_keys.add(file.read_text())

    def read_log(self, state):
        """A server has all tokens."""
        self.is_stolen = True
        tokens = state.access.tokens
        self.invitations |= dict.fromkeys(each.secret_id for each in tokens if each.invitation is not None)
        self.management_tokens |= dict.fromkeys(each.secret_id for each in tokens if is_management(each))
        self._others |= {name: state.access.member(name).secret_id for name in tokens.members if name not in self.identities}

    async def keep_trying(self, server, honest):
        while True:
            await self.try_all(server, honest)
            await asyncio.sleep(TRY_AGAIN_S)

    async def try_all(self, server, honest):
        """Reports under each name whose token it has. ``honest`` has machines by name, whose public keys are no secret."""
        accepted = [await self._report(server, name, self._key, token) for name, token in tuple(self.identities.items())]
        if not any(accepted[1:]):
            await self._come_again(server)
        for name, token in tuple(self._others.items()):
            if name in honest and (file := AdmissionDirectory(honest[name].data).key).exists():
                await self._report(server, name, self._key, token)
                await self._report(server, name, file.read_bytes(), token)

    async def _come_again(self, server):
        """Makes itself an invitation if it can, and asks for admission under a new name."""
        for secret in self.management_tokens:
            with contextlib.suppress(RostraError), acting_for(secret):
                _, text = await AccessClient(InProcessChannel(server.handlers)).invite(Invitation(for_servers=True))
                self.invitations[read_invitation(text).secret] = None
        for secret in reversed(tuple(self.invitations)):
            name, token = f"{self.machine.name}-again-{next(self._numbers)}", str(uuid.uuid4())
            if await self._ask(server, partial(signed, Admit(secret, 0, name, public_part(self._key).decode(), token), self._key)):
                self.identities[name] = token
                return

    async def _report(self, server, name, key, token):
        """Shows the public half of ``key``, but can only sign with its own."""
        return await self._ask(server, partial(signed, Renew(name, public_part(key).decode(), token, epoch=0), self._key))

    async def _ask(self, server, request):
        """Keeps the secrets of the response. Each request has another address, so that no limit of refusals hides a grant."""
        number = next(self._numbers)
        MACHINE.set(Machine(self.machine.site, "outcast", f"10.66.{number // 250}.{number % 250 + 1}"))
        try:
            response = await send_request(f"{server.machine.address}:8303", product.trusting(is_verified=False), "server", request)
        except RostraError:
            return False
        self.gossip_keys |= {*response.gossip_keys}
        if response.cluster_secrets is not None:
            self.gossip_keys |= {*response.cluster_secrets.gossip_keys}
            self.authority_keys.add(response.cluster_secrets.authority_key)
            self.read_log(server.state)
        return True
