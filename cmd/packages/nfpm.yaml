# The contents of the .deb and the .rpm. cmd/packages/build sets the variables.
name: glimpse
arch: ${ARCH}
version: ${VERSION}
version_schema: none
release: "1"
section: net
priority: optional
maintainer: The Glimpse authors <glimpse@localhost>
license: Apache-2.0
description: |-
  OpenStack Image service with a shared cache
  Glimpse answers the same Image API v2 as Glance and works with its clients, database and
  image stores. Several nodes form one cache, so that the image store sends each byte once.

contents:
  - {src: "${STAGE}/glimpse", dst: /usr/bin/glimpse, expand: true, file_info: {mode: 0755}}
  - {src: cmd/packages/glimpse.service, dst: /usr/lib/systemd/system/glimpse.service, file_info: {mode: 0644}}
  - {src: cmd/packages/glimpse-mount.service, dst: /usr/lib/systemd/system/glimpse-mount.service, file_info: {mode: 0644}}
  - {dst: /etc/glimpse, type: dir, file_info: {mode: 0755}}
  # The .deb has no conffile, because dpkg stops an upgrade with a question if both the package and the operator have changed
  # one. Its postinst copies the file at the first installation. rpm never asks.
  # "glimpse cluster join" replaces a configuration that equals the file in /usr/share.
  - {src: cmd/packages/glimpse.yaml, dst: /usr/share/glimpse/glimpse.yaml, file_info: {mode: 0644}}
  - {src: cmd/packages/glimpse.yaml, dst: /etc/glimpse/glimpse.yaml, packager: rpm, type: config|noreplace, file_info: {mode: 0640, group: glimpse}}
  - {dst: /var/lib/glimpse, type: dir, file_info: {mode: 0750, owner: glimpse, group: glimpse}}

  - {src: "${STAGE}/man/*.gz", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/bash", dst: /usr/share/bash-completion/completions/glimpse, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/fish", dst: /usr/share/fish/vendor_completions.d/glimpse.fish, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/zsh", dst: /usr/share/zsh/vendor-completions/_glimpse, expand: true, packager: deb, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/zsh", dst: /usr/share/zsh/site-functions/_glimpse, expand: true, packager: rpm, file_info: {mode: 0644}}

  - {src: cmd/packages/monitoring/glimpse-alerts.yaml, dst: /usr/share/glimpse/glimpse-alerts.yaml, file_info: {mode: 0644}}
  - {src: cmd/packages/monitoring/glimpse-dashboard.json, dst: /usr/share/glimpse/glimpse-dashboard.json, file_info: {mode: 0644}}

  # The folders are those of the repository, so that the links between the pages work.
  - {src: LICENSE, dst: /usr/share/doc/glimpse/copyright, file_info: {mode: 0644}}
  - {src: "*.md", dst: /usr/share/doc/glimpse/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/glimpse/LICENSE, file_info: {mode: 0644}}
  - {src: bench/README.md, dst: /usr/share/doc/glimpse/bench/README.md, file_info: {mode: 0644}}
  - {src: proxy/PROTOCOLS.md, dst: /usr/share/doc/glimpse/proxy/PROTOCOLS.md, file_info: {mode: 0644}}
  - {src: glimpse.example.yaml, dst: /usr/share/doc/glimpse/glimpse.example.yaml, file_info: {mode: 0644}}
  - {src: "docs/*.{md,png,svg}", dst: /usr/share/doc/glimpse/docs/, file_info: {mode: 0644}}
  - {src: "docs/benchmarks/*.svg", dst: /usr/share/doc/glimpse/docs/benchmarks/, file_info: {mode: 0644}}

overrides:
  deb:
    depends: [adduser, "${LIBRARIES}"]
    recommends: [ca-certificates]
    suggests: [qemu-utils]
    scripts:
      preinstall: cmd/packages/deb/preinst
      postinstall: cmd/packages/deb/postinst
      preremove: cmd/packages/deb/prerm
      postremove: cmd/packages/deb/postrm
  rpm:
    depends: [shadow-utils, systemd]
    recommends: [ca-certificates]
    suggests: [qemu-img]
    scripts:
      preinstall: cmd/packages/rpm/pre
      postinstall: cmd/packages/rpm/post
      preremove: cmd/packages/rpm/preun
      postremove: cmd/packages/rpm/postun

deb: {compression: zstd}
rpm: {compression: zstd, buildhost: localhost, summary: OpenStack Image service with a shared cache}
