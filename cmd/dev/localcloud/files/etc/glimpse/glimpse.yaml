data_dir: /var/lib/glimpse
auth: {mode: keystone, keystone: {auth_url: "http://127.0.0.1:5000/v3", password: secret}}
registry: {url: "mysql://cloud:secret@127.0.0.1/glance"}
stores: {main: {type: file, path: images}}
log: {format: json}
