data_dir: /var/lib/glimpse
auth: {mode: keystone, keystone: {auth_url: "http://127.0.0.1:5000/v3", password: secret}}
registry: {url: "mysql://cloud:secret@127.0.0.1/glance"}
cluster: {label: cloud}
stores: {main: {type: file, path: /var/lib/glimpse/images, shared: true}}
listen: {api: "127.0.0.1:9392", tls: {address: "127.0.0.1:9391", cert: /etc/cloud/server.pem, key: /etc/cloud/server.pem.key}}
log: {format: json, trusted_proxies: [127.0.0.10/32]}
api: {direct_downloads: [{network: 127.0.0.0/8}], compress_downloads: [zstd]}
links: {keys: [a-key-that-signs-the-links-of-this-cloud-only]}
