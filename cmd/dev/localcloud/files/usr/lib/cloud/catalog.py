#!/usr/bin/python3
"""Creates the users of the cloud and of its services, and the catalog."""
import openstack

cloud = openstack.connect("admin")
for project, users, roles in [
    ("service", ["glance", "nova", "placement", "cinder"], ["admin", "service"]),
    ("demo", ["demo"], ["member"]),
    ("alt", ["alt"], ["member"]),
]:
    project = cloud.create_project(project, "default")
    for user in users:
        user = cloud.create_user(user, password="secret", domain_id="default")
        for role in roles:
            cloud.grant_role(role, user=user.id, project=project.id)
for name, kind, address in [
    ("glance", "image", ":9292"),
    ("nova", "compute", ":8774/v2.1"),
    ("placement", "placement", ":8778"),
    ("neutron", "network", ":9696"),
    ("cinder", "block-storage", ":8776/v3"),
]:
    service = cloud.create_service(name, type=kind)
    public = "http://127.0.0.1" + address
    internal = "https://127.0.0.1:9291" if kind == "image" else public
    cloud.create_endpoint(service.id, public_url=public, internal_url=internal, region="RegionOne")
