"""Evaluate policy rules with the code of Glance and oslo.policy.

Input: a JSON list of cases. Each has its own rules, or the name of one of Glance's default
rules. Output: a JSON list with true, false, or null if a rule can't be parsed.
"""
import json
import sys
import warnings
from unittest import mock

from oslo_config import cfg
from oslo_policy import _checks
from oslo_policy import _parser
from oslo_policy import policy as oslo_policy

import glance.common.config  # noqa: F401 registers options
import glance.context
import glance.db
import glance.location
import glance.notifier
import glance.quota
from glance.api import policy

CONF = cfg.CONF
CONF([], project="glance", default_config_files=[])
ENFORCER = oslo_policy.Enforcer(CONF, use_conf=False)


def default_rules(enforce_new_defaults):
    """Return an enforcer with Glance's default rules."""
    CONF.set_override("enforce_new_defaults", enforce_new_defaults, group="oslo_policy")
    enforcer = policy.Enforcer(suppress_deprecation_warnings=True)
    enforcer.load_rules()
    enforcer.use_conf = False
    return enforcer


warnings.simplefilter("ignore")
DEFAULTS = {old: default_rules(not old) for old in (False, True)}
CONF.set_override("enforce_scope", True, group="oslo_policy")


def parse(rules):
    with mock.patch.object(_parser, "LOG") as log:
        parsed = {name: _parser.parse_rule(text) for name, text in rules.items()}
    if log.exception.called or not all(isinstance(rule, _checks.BaseCheck) for rule in parsed.values()):
        return None
    return parsed


def target(context, case):
    """Build the target as glance.gateway and glance.api.v2.policy do."""
    image = glance.db.ImageRepo(context, None)._format_image_from_db(
        dict(case["image"], locations=[], properties=[
            {"name": name, "value": value, "deleted": False} for name, value in case["properties"].items()]),
        case["tags"])
    image = glance.db.ImageProxy(image, context, None)
    image = glance.location.ImageProxy(image, context, None, None)
    image = glance.quota.ImageProxy(image, context, None, None)
    image = glance.notifier.ImageProxy(image, context, mock.Mock())
    return policy.ImageTarget(image)


def evaluate(case):
    context = glance.context.RequestContext(policy_enforcer=mock.Mock(), overwrite=False, **case["caller"])
    if case["default_rule"]:
        return bool(DEFAULTS[case["old_defaults"]].check(context, case["default_rule"], target(context, case)))
    rules = parse(case["rules"])
    if rules is None:
        return None
    ENFORCER.set_rules(rules, overwrite=True)
    return bool(ENFORCER.enforce("rule", target(context, case), context))


json.dump([evaluate(case) for case in json.load(sys.stdin)], sys.stdout)
