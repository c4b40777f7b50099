"""Makes the calls for metadata definitions of openstack_dashboard/api/glance.py."""
import json
import sys

import glanceclient
from glanceclient import exc

client = glanceclient.Client("2", endpoint=sys.argv[1], identity_headers={
    "X-Identity-Status": "Confirmed", "X-User-Id": "u", "X-Project-Id": "ops", "X-Roles": "admin"})
namespaces, types = client.metadefs_namespace, client.metadefs_resource_type


def ordered(value):
    """Removes times, and sorts the lists whose order Glance leaves to the database."""
    if isinstance(value, dict):
        return {k: ordered(v) for k, v in value.items() if k not in ("created_at", "updated_at")}
    if isinstance(value, list):
        return sorted((ordered(v) for v in value), key=lambda v: json.dumps(v, sort_keys=True))
    return value


def show(what, value):
    print(what, json.dumps(ordered(json.loads(json.dumps(value, default=dict))), sort_keys=True))


def page(size, **more):
    return list(namespaces.list(page_size=size, limit=1000, **more))


# The administrator imports a file as it is.
for name in ["compute-cpu-pinning.json", "compute-watchdog.json", "software-databases.json"]:
    with open("/etc/glance/metadefs/" + name) as f:
        show("created", namespaces.create(**json.load(f)))

show("table", page(21, filters={"visibility": "public"}, sort_dir="asc", sort_key="namespace"))
show("pages", [n.namespace for n in page(1, filters={}, sort_dir="desc", sort_key="namespace")])
names = [n.namespace for n in page(1000, filters={"resource_types": ["OS::Nova::Flavor", "OS::Glance::Image"]}, sort_dir="asc", sort_key="namespace")]
for name in names:
    show("for images", namespaces.get(name, resource_type="OS::Glance::Image"))

show("updated", namespaces.update(names[0], protected=False, visibility="private"))
show("types", sorted(t.name for t in types.list()))
first = names[0]
show("associated", types.associate(first, name="OS::Heat::Stack", prefix="volume_", properties_target="image"))
show("associations", sorted(types.get(first), key=lambda t: t.name))
types.deassociate(first, "OS::Heat::Stack")
show("associations", sorted(types.get(first), key=lambda t: t.name))

show("updated", namespaces.update(first, protected=True, description="New"))
try:
    namespaces.delete(first)
except exc.HTTPForbidden:
    print("protected")
for name in names:
    namespaces.update(name, protected=False)
    namespaces.delete(name)
show("empty", page(21, filters={}))
