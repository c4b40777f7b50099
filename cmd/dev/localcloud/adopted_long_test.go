//go:build long

package main

import (
	"fmt"
	"strings"
	"uuid"
)

// useAdoptedImages boots from images that no node has hashed. The damage lies behind all that the guest reads, so only
// a comparison of the hash can stop the boot.
func (u *user) useAdoptedImages() {
	n := names()
	sound, damaged := u.storeLikeGlance(n("sound")), u.storeLikeGlance(n("damaged"))
	u.run(1, "head -c 16 /dev/urandom | dd of="+storeFolder+damaged+" bs=1M seek=70 conv=notrunc status=none")
	u.within(func() {
		u.boot(n("sound"), "boot 1 of", "--image "+sound)
		// The first server meets an unchecked image, and the second one an image whose damage is known.
		for _, name := range []string{n("first"), n("second")} {
			out, err := u.try("server create --flavor small --nic none --wait --image %s %s", damaged, name)
			if status := u.server(name, "Status"); err == nil || status != "ERROR" {
				u.t.Errorf("a server with a damaged image is %s: %v %s", status, err, out)
			}
		}
		if status := u.output("glimpse cluster status"); !strings.Contains(status, damaged) {
			u.t.Errorf("the status does not name the damaged image: %s", status)
		}
		u.openstack("server delete --wait %s %s %s", n("sound"), n("first"), n("second"))
		u.openstack("image delete %s %s", sound, damaged)
	})
}

const storeFolder = "/var/lib/glimpse/images/"

// storeLikeGlance writes the file and the rows of a bootable image as a Glance does, and returns the id.
func (u *user) storeLikeGlance(name string) string {
	id := uuid.New().String()
	u.run(1, fmt.Sprintf(`file=%[1]s%[2]s
		qemu-img convert -O raw %[4]s/%[5]s $file; head -c 16M /dev/urandom >>$file; chown glimpse: $file
		mariadb glance -e "
			INSERT INTO images SET id='%[2]s', name='%[3]s', size=$(stat -c %%s $file), status='active',
				checksum='$(md5sum <$file | cut -c-32)', os_hash_value='$(sha512sum <$file | cut -c-128)',
				os_hash_algo='sha512', disk_format='raw', container_format='bare', visibility='public',
				min_disk=0, min_ram=0, protected=0, os_hidden=0, deleted=0, created_at=NOW(), updated_at=NOW();
			INSERT INTO image_locations SET image_id='%[2]s', value='file://$file', meta_data='{\"store\": \"main\"}',
				status='active', deleted=0, created_at=NOW(), updated_at=NOW()"`,
		storeFolder, id, name, u.c.dir, guestFile))
	return id
}
