package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"glimpse/bench/testenv"
)

// leanRelease is the commit of 0.3.0, the last release that put little load on its database.
const leanRelease = "5a96a975"

// formerSuffix ends the names of the results of leanRelease.
const formerSuffix = ", 0.3.0"

// version is a binary, and the end of the names of its results.
type version struct{ binary, suffix string }

// measuredVersions returns the version that is measured, and then 0.3.0 unless the whole run compares releases.
func (l *workload) measuredVersions() []version {
	current := version{l.binary, ""}
	if l.beside != "" {
		return []version{current}
	}
	return []version{current, {testenv.BuildRelease(l, leanRelease).Binary, formerSuffix}}
}

// goal returns noGoal for 0.3.0.
func (v version) goal(limit float64) float64 {
	if v.suffix != "" {
		return noGoal
	}
	return limit
}

// databaseCluster is a cluster with a new MariaDB database and a shared folder.
type databaseCluster struct {
	*workload
	running stormCluster
	db      registry
	store   string
	all     []*glimpse // also the nodes that don't run
	images  int
}

// newDatabaseCluster creates the tables. No node runs afterwards.
func (l *workload) newDatabaseCluster(v version, nodes int, sets ...string) *databaseCluster {
	dsn, first := testenv.MariaDB(l), ""
	db, err := openRegistry(dsn)
	l.check(err)
	dsn += "?ssl_mode=DISABLED" // the server offers TLS, which 0.3.0 would not use
	l.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)
	l.check(db.execAll(l.ctx, "SET GLOBAL max_connections = 151", "SET GLOBAL userstat = 1")) // 151 is the default of MariaDB
	c := &databaseCluster{workload: l, db: db, store: l.TempDir()}
	for i := range nodes {
		own := testenv.MemberSettings(l, fmt.Sprint("n", i+1), dsn, first, c.store)
		if i == 0 {
			first = own[1][len("listen.gossip="):]
		}
		g := l.newNode(append(append(own, "cache.memory.size=64MiB", "cache.disk.size=0"), sets...)...)
		g.binary = v.binary
		c.all = append(c.all, g)
	}
	l.check(c.all[0].restart(l.ctx))
	l.uploadFile(c.all[0], l.newImageFile(1))
	c.all[0].stop()
	return c
}

// grow starts further nodes together until n run. It returns the seconds until all know each other.
func (c *databaseCluster) grow(n int) float64 {
	begin := time.Now()
	for _, g := range c.all[len(c.running.nodes):n] {
		c.check(g.launch())
		c.running.nodes, c.running.servers = append(c.running.nodes, g), append(c.running.servers, g)
	}
	c.waitUntilKnown(c.all[:n])
	return time.Since(begin).Seconds()
}

// killDownTo kills the last nodes until n run.
func (c *databaseCluster) killDownTo(n int) {
	for _, g := range c.running.nodes[n:] {
		g.kill()
		g.process = nil
	}
	c.running.nodes, c.running.servers = c.running.nodes[:n], c.running.servers[:n]
}

// addImages adds images until there are n. They have no files, so they count as just audited.
func (c *databaseCluster) addImages(n int) {
	const isNew = " WHERE l.id NOT IN (SELECT location_id FROM glimpse_location_audits) AND l.created_at = '" + timestamp + "'"
	numbers := fmt.Sprintf(" FROM (SELECT CONCAT('00000000-0000-4000-8000-', LPAD(seq, 12, '0')) AS id FROM seq_%d_to_%d) n", c.images+1, n)
	c.check(c.db.execAll(c.ctx,
		"INSERT INTO images "+imageColumns+" SELECT id, id, 1, 1, 'active', 'shared', 'p', 'raw', 'bare', 0, 0, 0, 0, 0, '"+timestamp+"', '"+timestamp+"'"+numbers,
		"INSERT INTO image_locations (image_id, value, meta_data, status, deleted, created_at)"+
			" SELECT id, CONCAT('file://"+c.store+"/', id), '{\"store\": \"main\"}', 'active', 0, '"+timestamp+"'"+numbers,
		"INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until)"+
			" SELECT MD5(image_id), image_id, 'main', '', 1, value, 'done', 0 FROM image_locations l"+isNew,
		"INSERT INTO glimpse_location_audits (location_id, audited) SELECT id, UNIX_TIMESTAMP() * 1000000 FROM image_locations l"+isNew,
		"ANALYZE TABLE images, image_locations, glimpse_uploads, glimpse_location_audits"))
	c.run(c.all[0].binary, c.all[0].arguments("db", "claim")...) // the images are older than the cloud
	c.images = n
}

func (c *databaseCluster) rowsRead() (n float64) {
	const query = "SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_schema = DATABASE()"
	c.check(c.db.QueryRowContext(c.ctx, query).Scan(&n))
	return n
}

func (c *databaseCluster) status(name string) float64 { return c.serverStatus(c.db, name) }

func (l *workload) serverStatus(db registry, name string) (n float64) {
	const query = "SELECT variable_value FROM information_schema.global_status WHERE variable_name = ?"
	l.check(db.QueryRowContext(l.ctx, query, name).Scan(&n))
	return n
}

// controlService sends pause, resume or run to all nodes.
func (c *databaseCluster) controlService(do, name string) {
	for _, g := range c.running.nodes {
		_, err := g.send(c.ctx, http.MethodPost, g.opsURL("/services"), map[string]string{"do": do, "name": name})
		c.check(err)
	}
}

// idleLoad is the load of one idle node on the database, per second.
type idleLoad struct{ statements, rows float64 }

// measureIdle leaves out the services that run once an hour or less often.
func (c *databaseCluster) measureIdle() idleLoad {
	for _, name := range []string{"purger", "store-auditor"} {
		c.controlService("pause", name)
	}
	c.wait(30 * time.Second) // the checks after a change of the members end
	statements, rows, begin := c.status("Questions"), c.rowsRead(), time.Now()
	c.wait(idleTime)
	nodeSeconds := float64(len(c.running.nodes)) * time.Since(begin).Seconds()
	return idleLoad{(c.status("Questions") - statements) / nodeSeconds, (c.rowsRead() - rows) / nodeSeconds}
}

// idleTime includes two runs of the reaper.
const idleTime = time.Minute

// runDatabase measures how the load on the database grows with the nodes and the images.
func runDatabase(l *workload) error {
	l.describe(fmt.Sprintf("Idle nodes on MariaDB, beside version 0.3.0. First the cluster gets more images, and then %d nodes. "+
		"The purger and the audit of the stores are paused: they run rarely, and read all images.", l.nodes))
	for _, v := range l.measuredVersions() {
		c := l.newDatabaseCluster(v, l.nodes)
		idle := func(nodes, images int) idleLoad {
			if images > c.images {
				c.addImages(images)
			}
			c.grow(nodes)
			load := c.measureIdle()
			l.reportValue(fmt.Sprintf("rows of an idle node: %d nodes, %d images%s", nodes, images, v.suffix), load.rows, "/s", noGoal)
			return load
		}
		small, images, nodes := idle(3, 1000), idle(3, 50_000), idle(l.nodes, 50_000)
		l.reportValue("statements of an idle node"+v.suffix, max(small.statements, images.statements, nodes.statements), "/s", v.goal(4))
		// A run of the reaper more or less in the time of the measurement changes the rows by a tenth.
		l.reportValue("growth of the rows with the images"+v.suffix, images.rows/small.rows, "times", v.goal(1.25))
		l.reportValue("growth of the rows with the nodes"+v.suffix, nodes.rows/images.rows, "times", v.goal(1.25))
		c.killDownTo(0)
	}
	return nil
}

// runDeletions measures the searches for other users of deleted data.
func runDeletions(l *workload) error {
	const images, deleted = 100_000, 1000
	l.describe("The reaper and the scrubber each delete the files of 1,000 images among 100,000, on MariaDB, beside version 0.3.0. " +
		"The result is the number of rows that the database reads, divided by the number of images.")
	for _, v := range l.measuredVersions() {
		c := l.newDatabaseCluster(v, 1, "api.delayed_delete=true", "api.scrub_time=1s")
		c.addImages(images)
		c.grow(1)
		for _, name := range []string{"purger", "store-auditor", "reaper", "scrubber"} {
			c.controlService("pause", name)
		}
		for i, s := range []struct{ service, status string }{{"reaper", "deleted"}, {"scrubber", "pending_delete"}} {
			files := c.deleteRecords(i*deleted+1, (i+1)*deleted, s.status)
			rows, begin := c.rowsRead(), time.Now()
			c.controlService("resume", s.service)
			for _, file := range files {
				for _, err := os.Stat(file); err == nil; _, err = os.Stat(file) {
					c.controlService("run", s.service)
				}
			}
			l.reportValue(s.service+v.suffix, (c.rowsRead()-rows)/images, "scans", v.goal(10))
			l.reportValue("time of the "+s.service+v.suffix, time.Since(begin).Seconds(), "s", noGoal)
			c.controlService("pause", s.service)
		}
		c.killDownTo(0)
	}
	return nil
}

// deleteRecords gives some images a file, and deletes their records as during an outage of the store. It returns the files.
func (c *databaseCluster) deleteRecords(first, last int, status string) (files []string) {
	id := func(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }
	for n := first; n <= last; n++ {
		files = append(files, filepath.Join(c.store, id(n)))
		c.check(os.WriteFile(files[len(files)-1], []byte{1}, 0o600))
	}
	set := fmt.Sprintf(" SET deleted = 1, deleted_at = '%s', status = '%s' WHERE ", timestamp, status)
	these := fmt.Sprintf(" BETWEEN '%s' AND '%s'", id(first), id(last))
	c.check(c.db.execAll(c.ctx, "UPDATE images"+set+"id"+these, "UPDATE image_locations"+set+"image_id"+these))
	if status == "deleted" {
		c.check(c.db.execAll(c.ctx, "UPDATE glimpse_uploads SET state = 'failed' WHERE image_id"+these))
	}
	return files
}
