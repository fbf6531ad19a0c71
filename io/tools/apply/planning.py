"""This module puts the steps of a plan in their order."""

from odradek.io.tools.apply.acls import plan_acls, plan_undeclared_acls
from odradek.io.tools.apply.plan import Plan
from odradek.io.tools.apply.principals import Principals
from odradek.io.tools.apply.quotas import plan_quota, plan_undeclared_quotas
from odradek.io.tools.apply.reading import ORIGIN
from odradek.io.tools.apply.settings import plan_settings, plan_undeclared_settings
from odradek.io.tools.apply.topics import SetReplicas, TopicPlanner
from odradek.io.tools.apply.users import plan_undeclared_users, plan_user


def plan_cluster(plan: Plan, set_replicas: SetReplicas) -> None:
    """Add the steps for all that brokers keep, and list what is not declared.

    Topics come first, so that they have their own retention before the brokers' default changes. Removals follow the
    other changes. This command's own password is last, because each new connection needs the present one.
    """
    topics = TopicPlanner(plan, set_replicas)
    for name, topic in plan.declared.topics.items():
        with plan.planning(topic.origin):
            topics.plan_declared(name, topic)
    principals = Principals(plan)
    plan_resources(plan, principals)

    own_password = [
        step for step in plan.steps if step.change and _is_own_login(plan, step.change.differences[0].resource)
    ]
    with plan.planning(ORIGIN):
        plan_undeclared_settings(plan)
        plan_undeclared_quotas(plan)
        topics.plan_undeclared()
        plan_undeclared_users(plan, principals)
        plan_undeclared_acls(plan, principals)
    plan.steps = [step for step in plan.steps if step not in own_password] + own_password


def plan_resources(plan: Plan, principals: Principals) -> None:
    """Add the steps for the declared groups, brokers, users, quotas and ACLs. ACLs are last, because they may restrict
    this client."""
    for resource, settings in plan.declared.settings.items():
        with plan.planning(settings.origin):
            plan_settings(plan, resource, settings)
    for name, user in plan.declared.users.items():
        with plan.planning(user.origin):
            plan_user(plan, name, user)
    for entity, quota in plan.declared.quotas.items():
        with plan.planning(quota.origin):
            plan_quota(plan, entity, quota)
    if plan.declared.acls:
        with plan.planning(next(iter(plan.declared.acls.values()))):
            plan_acls(plan, principals)


def _is_own_login(plan: Plan, resource: str) -> bool:
    return resource == f"user {(plan.client.principal or '').removeprefix('User:')}"
