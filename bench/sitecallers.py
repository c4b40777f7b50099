"""The hosts of one site: they create disks in the site's Ceph with the code of Nova or of Cinder.

The arguments are "nova" or "cinder", a ceph.conf and a folder. The program prints a line when it is ready. Each line
that it reads is a request in JSON. For each host of the request, a new process does the work and prints one line of JSON.
"""
import json
import logging
import os
import sys
import tempfile
import traceback
import types
import uuid

from keystoneauth1 import plugin
from oslo_config import cfg

service, ceph_conf, folder = sys.argv[1:]
CONF = cfg.CONF
logging.disable()  # the result has the error
if service == "nova":
    from nova import config, context, exception
    from nova.image import glance
    from nova.virt.libvirt import imagebackend, utils as libvirt_utils
    config.parse_args(["nova-compute"], default_config_files=[], configure_db=False, init_rpc=False)
else:
    from cinder import objects
    objects.register_all()
    from cinder import context
    from cinder.common import config  # noqa: F401  registers the options
    from cinder.image import glance
    from cinder.volume import configuration
    from cinder.volume.drivers import rbd
    CONF([], project="cinder", default_config_files=[], default_config_dirs=[])


class Identity(plugin.BaseAuthPlugin):
    """Sends the headers that Keystone's middleware would add."""

    def __init__(self, roles):
        super().__init__()
        self.roles = roles

    def get_headers(self, session, **kwargs):
        return {"X-Identity-Status": "Confirmed", "X-User-Id": "user", "X-Project-Id": "tenant", "X-Roles": self.roles}


def configure(group, **options):
    for name, value in options.items():
        CONF.set_override(name, value, group)


def create_root_disk(ctx, request, own):
    """Does what the libvirt driver's _create_and_inject_local_root does for a new guest."""
    configure(None, instances_path=own)
    configure("glance", endpoint_override=request["API"])
    configure("libvirt", images_type="rbd", images_rbd_pool="vms", images_rbd_ceph_conf=ceph_conf, rbd_user="admin",
              images_rbd_glance_store_name=request["Store"], images_rbd_glance_copy_poll_interval=1)
    disk = imagebackend.Rbd(types.SimpleNamespace(uuid=uuid.uuid4()), "disk")

    def clone_fallback_to_fetch(context, target, image_id):
        try:
            disk.clone(context, image_id)
        except exception.ImageUnacceptable:
            libvirt_utils.fetch_image(context, target, image_id)

    disk.cache(fetch_func=clone_fallback_to_fetch, context=ctx, filename="base", image_id=request["Image"])
    return disk


def boot(ctx, request, own):
    disk = create_root_disk(ctx, request, own)
    try:
        disk.driver.parent_info(disk.rbd_name)
    except exception.ImageUnacceptable:
        return {"Clone": False}
    return {"Clone": True}


def snapshot(ctx, request, own):
    """Boots a guest, and makes a snapshot inside Ceph. The caller adds its location."""
    disk = create_root_disk(ctx, request, own)
    image = glance.API().create(ctx, {"name": "snapshot", "disk_format": "raw", "container_format": "bare"})["id"]
    return {"Image": image, "Location": disk.direct_snapshot(ctx, uuid.uuid4().hex, "raw", image, request["Image"])}


def volume(ctx, request, own):
    """Does the first step of Cinder's _create_from_image."""
    configure(None, glance_api_servers=[request["API"]])
    backend = configuration.Configuration(rbd.RBD_OPTS, config_group="ceph")
    configure("ceph", rbd_pool="volumes", rbd_ceph_conf=ceph_conf, rbd_user="admin")
    driver = rbd.RBDDriver(configuration=backend)
    driver.do_setup(ctx)
    images, name = glance.get_default_image_service(), str(uuid.uuid4())
    new = types.SimpleNamespace(id=name, name="volume-" + name, size=1, volume_type=None, volume_type_id=None)
    _, cloned = driver.clone_image(ctx, new, images.get_location(ctx, request["Image"]), images.show(ctx, request["Image"]), images)
    return {"Clone": cloned}


def work(request):
    ctx = context.RequestContext(user_id="user", project_id="tenant", auth_token="token", is_admin=False,
                                 user_auth_plugin=Identity(request["Roles"]))
    try:
        with tempfile.TemporaryDirectory(dir=folder) as own:
            return {"boot": boot, "snapshot": snapshot, "volume": volume}[request["Action"]](ctx, request, own)
    except Exception:
        return {"Error": traceback.format_exc()[-3000:]}


print("{}", flush=True)
for line in sys.stdin:
    request = json.loads(line)
    for _ in range(request["Hosts"]):
        if os.fork() == 0:
            os.write(1, (json.dumps(work(request)) + "\n").encode())
            os._exit(0)
    for _ in range(request["Hosts"]):
        if os.wait()[1] != 0:
            print(json.dumps({"Error": "the process has crashed"}), flush=True)
