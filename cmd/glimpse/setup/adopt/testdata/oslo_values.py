"""Read configuration files with oslo.config and the options of Glance.

Input: a JSON list of lists of files. Output: a JSON list with the options for each element. Each option
has its former names, whether it has a default and, if the files set it, its value.
"""
import copy
import json
import sys

from keystoneauth1 import loading
from oslo_config import cfg
from oslo_config import generator

NAMESPACES = """glance.api glance glance.image.import glance.store glance.multi_store oslo.concurrency oslo.messaging oslo.db
oslo.policy keystonemiddleware.auth_token oslo.log oslo.middleware.cors oslo.middleware.http_proxy_to_wsgi
oslo.middleware.healthcheck oslo.middleware oslo.limit oslo.reports castellan.config""".split()


def list_options():
    options = {}
    for namespace in NAMESPACES:
        for _, groups in generator._list_opts([namespace]):
            for group, opts in groups:
                name = group if isinstance(group, (str, type(None))) else group.name
                for opt in opts:
                    options.setdefault((name or "DEFAULT", opt.dest), opt)
    for (group, dest), opt in list(options.items()):  # the options of stores with an id
        if group == "glance_store":
            for store in ("file", "rbd", "swift", "s3", "http", "cinder"):
                options.setdefault((store, dest), opt)
    for group, plugin in (("keystone_authtoken", "password"), ("login", "v3applicationcredential")):
        for opt in loading.get_auth_plugin_conf_options(plugin):
            options.setdefault((group, opt.dest), opt)
    options.setdefault(("login", "auth_type"), cfg.StrOpt("auth_type"))
    return options


def names(group, opt):
    return [[old.group or group, old.name or opt.dest] for old in opt.deprecated_opts]


OPTIONS = list_options()


def read(files):
    conf = cfg.ConfigOpts()
    for (group, _), opt in OPTIONS.items():
        opt = copy.deepcopy(opt)
        opt.default, opt.required = None, False
        conf.register_opt(opt, group=None if group == "DEFAULT" else group)
    conf([arg for file in files for arg in ("--config-file", file)], project="glance", default_config_dirs=[])
    found = []
    for (group, dest), opt in sorted(OPTIONS.items()):
        item = {"section": group, "option": dest, "former": names(group, opt), "multi": opt.multi,
                "hasDefault": bool(opt.default)}
        try:
            opt._get_from_namespace(conf._namespace, None if group == "DEFAULT" else group)
            item["set"] = True
        except KeyError:
            item["set"] = False
        if item["set"]:
            item["value"] = conf[dest] if group == "DEFAULT" else conf[group][dest]
        found.append(item)
    return found


json.dump([read(files) for files in json.load(sys.stdin)], sys.stdout)
