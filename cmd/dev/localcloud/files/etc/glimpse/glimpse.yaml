data_dir: /var/lib/glimpse
auth: {mode: keystone, keystone: {auth_url: "http://127.0.0.1:5000/v3", password: secret}}
registry: {url: "mysql://cloud:secret@127.0.0.1/glance"}
stores: {main: {type: file, path: images}}
listen: {api: "127.0.0.1:9392"}
log: {format: json, trusted_proxies: [127.0.0.10/32]}
api: {direct_downloads: [{network: 127.0.0.0/8}], compress_downloads: [zstd]}
links: {keys: [a-key-that-signs-the-links-of-this-cloud-only]}
