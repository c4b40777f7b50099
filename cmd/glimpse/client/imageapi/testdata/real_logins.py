"""Logs in with OpenStack's own libraries, once for each case on standard input, and lists the images.

Prints a JSON list: for each case the name of the first image, or "refused: " and the reason.
"""
import contextlib
import io
import json
import logging
import os
import sys
import warnings


def only_loopback(event, args):
    if event == "socket.getaddrinfo" and args[0] != "127.0.0.1":
        raise RuntimeError(f"the test may not reach {args[0]}")


sys.addaudithook(only_loopback)

from keystoneauth1 import loading
from openstackclient import shell
from openstackclient.common import clientmanager
from oslo_config import cfg


class ImageList:
    """What the shell must know about a command before it logs in."""
    auth_required = True


def as_openstack():
    """Takes the steps of the command openstack, without the slow search for its subcommands."""
    app = shell.OpenStackShell()
    app._load_plugins = app._load_commands = lambda: None
    app.options, _ = app.parser.parse_known_args([])
    app.command_options = []
    app.configure_logging()
    app.initialize_app([])
    app.prepare_to_run_command(ImageList())
    return app.client_manager.sdk_connection.image.get("/images")


def as_nova():
    """Registers and uses keystoneauth's options as nova.conf.glance and nova.image.glance do."""
    conf = cfg.ConfigOpts()
    former = {
        "insecure": [cfg.DeprecatedOpt("api_insecure", group="glance")], "cafile": [cfg.DeprecatedOpt("ca_file", group="ssl")],
        "certfile": [cfg.DeprecatedOpt("cert_file", group="ssl")], "keyfile": [cfg.DeprecatedOpt("key_file", group="ssl")],
    }
    options = loading.get_adapter_conf_options(include_deprecated=False)
    cfg.set_defaults(options, valid_interfaces=["internal", "public"], service_type="image")
    conf.register_opts(options + [cfg.ListOpt("api_servers")], group="glance")
    loading.register_session_conf_options(conf, "glance", deprecated_opts=former)
    conf(["--config-file", "nova.conf"])
    loading.register_auth_conf_options(conf, "service_user")
    auth = loading.load_auth_from_conf_options(conf, "service_user")
    session = loading.load_session_from_conf_options(conf, "glance", auth=auth)
    if conf.glance.api_servers:
        endpoint = conf.glance.api_servers[0]
    else:
        endpoint = loading.load_adapter_from_conf_options(conf, "glance", session=session, auth=auth).get_endpoint()
    return session.get(endpoint.rstrip("/").removesuffix("/v2") + "/v2/images")


def run(case):
    for name, text in case["Files"].items():
        with open(name, "w") as f:
            f.write(text)
    before = dict(os.environ)
    os.environ.update(v.split("=", 1) for v in case["Variables"] or [])
    try:
        with contextlib.redirect_stderr(io.StringIO()):
            return (as_nova if "nova.conf" in case["Files"] else as_openstack)().json()["images"][0]["name"]
    except (Exception, SystemExit) as e:
        return f"refused: {e!r}"
    finally:
        os.environ.clear()
        os.environ.update(before)


job = json.load(sys.stdin)
os.chdir(job["Folder"])
# The library has listed its folders at the import. No file of this machine may count.
for files, name in (("CONFIG_FILES", "clouds.yaml"), ("SECURE_FILES", "secure.yaml"), ("VENDOR_FILES", "clouds-public.yaml")):
    getattr(sys.modules["openstack.config.loader"], files)[:] = [name]
clientmanager.PLUGIN_MODULES[:] = [m for m in clientmanager.PLUGIN_MODULES if m.API_NAME in ("identity", "image")]
logging.disable()
warnings.simplefilter("ignore")
print(json.dumps([run(case) for case in job["Cases"]]))
