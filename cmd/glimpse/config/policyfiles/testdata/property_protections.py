"""Evaluate property protection files with the code of Glance.

Input: a JSON list of files, each with the accesses to test. Output: a JSON list with a list of
booleans for each file, or null if Glance refuses the file.
"""
import configparser
import json
import sys
import tempfile
from unittest import mock

from oslo_config import cfg

import glance.common.config  # noqa: F401 registers options
import glance.context
from glance.api import policy
from glance.common import exception
from glance.common import property_utils

CONF = cfg.CONF
CONF([], project="glance", default_config_files=[])
ENFORCER = policy.Enforcer(suppress_deprecation_warnings=True)
ENFORCER.load_rules()
ENFORCER.use_conf = False
ENFORCER.add_rules(policy.policy.Rules.from_dict({"members": "role:member", "others": "not role:member"}))


def evaluate(case):
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(case["text"])
        file.flush()
        CONF.set_override("property_protection_file", file.name)
        CONF.set_override("property_protection_rule_format", case["format"])
        property_utils.CONFIG = configparser.ConfigParser()
        try:
            rules = property_utils.PropertyRules(ENFORCER)
        except (exception.InvalidPropertyProtectionConfiguration, configparser.Error):
            return None
    return [bool(rules.check_property_rules(a["name"], a["action"], glance.context.RequestContext(
        policy_enforcer=mock.Mock(), overwrite=False, project_id="p", roles=list(a["roles"]),
        service_roles=list(a["service_roles"])))) for a in case["accesses"]]


property_utils.LOG = mock.Mock()
json.dump([evaluate(case) for case in json.load(sys.stdin)], sys.stdout)
