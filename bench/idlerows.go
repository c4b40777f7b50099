package main

import (
	"fmt"
	"net/http"
	"time"
)

const (
	fewIdleImages = 500
	idleImages    = 5000
	idleDuration  = 30 * time.Second
)

// rowsAboutImages counts the rows that MariaDB has read in the tables that have rows for single images.
const rowsAboutImages = `SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics
	WHERE table_schema = DATABASE() AND (table_name = 'images' OR table_name IN
		(SELECT table_name FROM information_schema.columns WHERE table_schema = DATABASE() AND column_name = 'image_id'))`

// measureIdleRows counts the database rows that nodes read while no copy is missing.
func (c *siteCloud) measureIdleRows() {
	db, err := openRegistry(c.zones.DSN)
	c.check(err)
	defer db.Close()
	id := c.upload(c.glimpse, c.newImageFile(1<<20))
	c.waitUntil("both sites have the image", func() bool {
		return c.hasCopy(c.glimpse, c.sites[0], id) && c.hasCopy(c.glimpse, c.sites[1], id)
	})
	c.check(db.execAll(c.ctx, append(multiplyImage(id, 1, fewIdleImages-1), "SET GLOBAL userstat = 1")...))
	count := func(do func()) float64 {
		var before, after float64
		c.check(db.QueryRowContext(c.ctx, rowsAboutImages).Scan(&before))
		do()
		c.check(db.QueryRowContext(c.ctx, rowsAboutImages).Scan(&after))
		return after - before
	}
	if count(func() {
		_, err := c.glimpse.centre.send(c.ctx, http.MethodGet, c.glimpse.centre.url("/v2/images?limit=100"), nil)
		c.check(err)
	}) < 100 {
		c.Fatal("MariaDB does not count the rows of a list")
	}
	idleRows := func() float64 {
		c.pause(idleDuration) // the keeper reads the new images once
		c.runServices("purger", "store-auditor")
		return count(func() { c.pause(idleDuration) })
	}
	few := idleRows()
	c.check(db.execAll(c.ctx, multiplyImage(id, fewIdleImages, idleImages-1)...))
	many := idleRows()
	c.reportValue(fmt.Sprintf("3 idle nodes with rules, in 30 s: rows read with %d images", fewIdleImages), few, "", noGoal)
	c.reportValue(fmt.Sprintf("the same with %d images", idleImages), many, "", noGoal)
	c.reportValue("rows for each further image", max(many-few, 0)/(idleImages-fewIdleImages), "", 0.1)
}

// multiplyImage returns the statements that add the images first to last, with the same tags and copies as an image. They have no data,
// so they count as just audited.
func multiplyImage(id string, first, last int) (statements []string) {
	const newID = "CONCAT('00000000-0000-4000-8000-', LPAD(seq, 12, '0'))"
	const withNewID = ", image_id, " + newID + ")"
	for _, t := range []struct{ table, key, same, changed, values string }{
		{"images", "id", "size, status, visibility, owner, disk_format, container_format, min_disk, min_ram, protected, os_hidden, " +
			"checksum, os_hash_algo, os_hash_value, created_at, updated_at, deleted", "", ""},
		{"image_tags", "image_id", "value, created_at, deleted", "", ""},
		{"glimpse_keep_copies", "image_id", "store, image_created", "", ""},
		{
			"glimpse_uploads", "image_id", "store, node, first, state, lease_until",
			", token, locator", ", MD5(CONCAT(token, seq)), REPLACE(locator" + withNewID,
		},
		{"image_locations", "image_id", "meta_data, status, created_at, deleted", ", value", ", REPLACE(value" + withNewID},
	} {
		statements = append(statements, fmt.Sprintf(
			"INSERT INTO %s (%s, %s%s) SELECT %s, %[3]s%[6]s FROM %[1]s, seq_%[7]d_to_%[8]d WHERE %[2]s = '%[9]s'",
			t.table, t.key, t.same, t.changed, newID, t.values, first, last, id))
	}
	return append(statements,
		"INSERT IGNORE INTO glimpse_location_audits (location_id, audited) SELECT id, UNIX_TIMESTAMP() * 1000000 FROM image_locations",
		"ANALYZE TABLE images, image_tags, image_locations, glimpse_uploads, glimpse_keep_copies, glimpse_location_audits")
}
