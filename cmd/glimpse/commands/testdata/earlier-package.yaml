# Configuration of this Glimpse node. It works as it is: the Image API answers on this machine only, every
# caller is an administrator, and images are kept in /var/lib/glimpse/images.
#
# To replace a Glance, convert its configuration: see /usr/share/doc/glimpse/docs/adopting.md
#
# Keys and their defaults: /usr/share/doc/glimpse/glimpse.example.yaml and docs/keys.md beside it
# Documentation:           /usr/share/doc/glimpse/docs/installing.md
#
# After a change: systemctl reload glimpse    (it names mistakes, and the keys that need a restart)

data_dir: /var/lib/glimpse

listen:
  api: 127.0.0.1:9292           # other addresses need auth.mode keystone or trusted-headers
  ops: 127.0.0.1:9294           # status page, metrics, health and the commands for operators

auth:
  mode: none                    # keystone, for a cloud
  # keystone:
  #   auth_url: http://127.0.0.1:5000/v3
  #   username: glance
  #   password: ""

registry:
  url: sqlite:registry.db       # or the database of a Glance: mysql://glance:password@host/glance

default_store: main
stores:
  main:
    type: file                  # file, s3, swift, http or rbd: see docs/stores.md
    path: images

cache:
  memory: {size: 512MiB}        # a quarter to half of the machine's memory, if Glimpse is its main service
  disk: {size: 10GiB}           # for images from stores that are not a local folder
