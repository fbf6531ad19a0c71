"""This module lists the walkthroughs about logins, rights, quotas and the audit log."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature
from odradek.sim.walkthroughs.security import acls, audit, credentials, logins, quotas

SCRIPTS: Final[ScriptsByFeature] = {
    "security": (
        acls.acls_decide_each_right,
        audit.audit_describes_each_change,
        audit.floods_are_summarized,
        credentials.users_log_in_with_their_passwords,
        credentials.tokens_last_until_their_expiry,
        logins.logins_keep_their_bounds,
        quotas.quotas_are_stored_by_entity,
        quotas.quotas_delay_for_the_excess,
    ),
}
