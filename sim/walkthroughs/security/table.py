"""This module lists the walkthroughs about logins, rights, quotas and the audit log."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature
from odradek.sim.walkthroughs.security import (
    acls,
    audit,
    credentials,
    denied_entries,
    denied_records,
    in_clusters,
    logins,
    node_logins,
    quota_accounts,
    quotas,
    signed_tokens,
)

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
        denied_records.denied_records_stay_untouched,
        denied_entries.denied_entries_reveal_nothing,
        node_logins.nodes_check_whom_they_log_in_to,
        quota_accounts.each_request_pays_its_own_quota,
        in_clusters.late_nodes_forget_deleted_rights,
        in_clusters.node_reports_hide_topic_names,
        signed_tokens.signed_tokens_need_their_audience,
    ),
}
