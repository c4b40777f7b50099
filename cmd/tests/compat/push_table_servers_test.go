//go:build servers

package compat

// pushes shows the formats that push detects, and the bytes that arrive. The comparison adds the record and the data of each
// new image.
const pushes = `
	! start SOLO
	0 push FILES/disk.raw --endpoint SOLO_URL
	0 push FILES/partitioned.img --endpoint SOLO_URL
	0 push FILES/disk.qcow2 --endpoint SOLO_URL
	0 push FILES/qcow2.img --endpoint SOLO_URL
	0 push FILES/disk.vmdk --endpoint SOLO_URL
	0 push FILES/disk.vdi --endpoint SOLO_URL
	0 push FILES/disk.vhd --endpoint SOLO_URL
	0 push FILES/disk.vhdx --endpoint SOLO_URL
	0 push FILES/disk.iso --endpoint SOLO_URL
	1 push FILES/disk.qed --endpoint SOLO_URL
	1 push FILES/overlay.qcow2 --endpoint SOLO_URL
	1 push FILES/missing --endpoint SOLO_URL

	# The content contradicts the name or the flag.
	0 push FILES/qcow2.raw --endpoint SOLO_URL
	5 push FILES/raw.qcow2 --endpoint SOLO_URL
	5 push FILES/page.img --endpoint SOLO_URL
	5 push FILES/empty.img --endpoint SOLO_URL
	5 push FILES/plain.gz --endpoint SOLO_URL
	1 push FILES/data --disk-format qcow2 --endpoint SOLO_URL

	# Archives.
	0 push FILES/disk.qcow2.gz --endpoint SOLO_URL
	0 push FILES/disk.raw.xz --endpoint SOLO_URL
	0 push FILES/disk.img.zst --endpoint SOLO_URL
	0 push FILES/disk.raw.bz2 --endpoint SOLO_URL
	0 push FILES/gzipped.img --endpoint SOLO_URL
	0 push FILES/disk.zip --endpoint SOLO_URL
	0 push FILES/disk.tar.gz --endpoint SOLO_URL
	2 push FILES/disk.raw.lz4 --endpoint SOLO_URL
	2 push FILES/two.tar --endpoint SOLO_URL
	2 push FILES/rootfs.tar --endpoint SOLO_URL
	5 push FILES/cut.raw.gz --endpoint SOLO_URL
	0 push FILES/disk.raw.xz --disk-format raw --endpoint SOLO_URL
	0 push FILES/rootfs.tar --container-format docker --endpoint SOLO_URL

	# Kernels and ramdisks.
	0 push FILES/ironic-python-agent.kernel --endpoint SOLO_URL
	0 push FILES/vmlinuz --endpoint SOLO_URL
	0 push FILES/Image.gz --endpoint SOLO_URL
	0 push FILES/ironic-python-agent.initramfs --endpoint SOLO_URL
	0 push FILES/initrd.img --endpoint SOLO_URL
	0 push FILES/initrd.cpio --endpoint SOLO_URL
	0 push FILES/vmlinuz --disk-format aki --container-format aki --endpoint SOLO_URL
	0 push FILES/initrd.img --disk-format ari --container-format ari --endpoint SOLO_URL

	# Other sources.
	0 push - --name input --disk-format qcow2 --endpoint SOLO_URL <FILES/disk.qcow2
	2 push - --name input --endpoint SOLO_URL <FILES/disk.qcow2
	0 push --from MIRROR/disk.qcow2 --endpoint SOLO_URL
	0 push --from MIRROR/disk.raw.xz --endpoint SOLO_URL
	1 push --from MIRROR/missing.img --endpoint SOLO_URL

	# Hashes and signatures.
	0 push FILES/data --checksum 84d89877f0d4041efb6bf91a16f0248f2fd573e6af05c19f96bedb9f882f7882 --endpoint SOLO_URL
	0 push FILES/disk.qcow2 --checksums FILES/SHA256SUMS --endpoint SOLO_URL
	5 push FILES/disk.raw --checksums FILES/SHA256SUMS --endpoint SOLO_URL
	0 push --from MIRROR/disk.qcow2 --checksums MIRROR/SHA256SUMS --keyring FILES/vendor.gpg --endpoint SOLO_URL
	5 push FILES/disk.qcow2 --checksums FILES/SHA256SUMS --keyring FILES/stranger.gpg --endpoint SOLO_URL

	# Attributes and stores.
	0 push FILES/data --id ID1 --name daily --if-changed --hide-others --endpoint SOLO_URL
	0 push FILES/data --name daily --if-changed --hide-others --endpoint SOLO_URL
	0 push FILES/disk.raw --id ID2 --name daily --if-changed --hide-others --endpoint SOLO_URL
	1 push FILES/data --id ID1 --endpoint SOLO_URL
	0 push FILES/data --property a=b --tag t --min-disk 1 --min-ram 2 --visibility public --store spare --quiet --endpoint SOLO_URL
	0 push FILES/disk.raw --streams 2 --stall 5m --endpoint SOLO_URL
	1 push FILES/data --store unknown --endpoint SOLO_URL`
