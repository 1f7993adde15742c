"""An export between two runs of ``rostra rotate token``."""

import pytest

from rostra.cli.acl.objects import AccessObjects
from rostra.errors import RostraError, Unavailable

from .site import Site
from .years import Years, _token_in


def test_the_old_token_is_deleted_although_an_export_has_adopted_the_new_one():
    create = AccessObjects.create

    def lose_response(*arguments):
        create(*arguments)
        raise Unavailable("response lost")

    with Site() as site:
        years = Years(site)
        years.do("begin 1")
        file = years.secrets / "admin.env"
        old = _token_in(file)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(AccessObjects, "create", lose_response)
            with pytest.raises(RostraError, match="response lost"):
                site.rostra("rotate", "token", f"-file={file}", token=old, patience_s=60)
        years.export()
        years._rostra("rotate", "token", f"-file={file}")
        secrets = {each.secret_id for each in years._leader.state.access.tokens.values()}
        assert old not in secrets
        assert _token_in(file) in secrets
