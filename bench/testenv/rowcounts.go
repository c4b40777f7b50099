package testenv

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// RowCount is the number of rows that MariaDB has read for a command, a list of the API or a run of a periodic service.
type RowCount struct {
	Name string
	Rows int
}

// CountRows fills a new database with images, runs each command that reads their records and each periodic service of a
// cluster's node, and counts the rows. No image needs a copy, a conversion or an audit. The order of the result is fixed.
func CountRows(t testing.TB, binary string, images int) []RowCount {
	t.Helper()
	dsn, store := MariaDB(t), t.TempDir()
	db, err := openDatabase(dsn)
	check(t, err)
	defer db.Close()
	db.SetMaxOpenConns(1)
	sets := append(MemberSettings(t, "n1", dsn, "", store), "auth.mode=trusted-headers", "api.delayed_delete=true")
	c := &rowCounter{t: t, db: db, node: newNode(t, binary, sets)}
	c.node.Start() // creates the tables, and owns them
	c.node.Stop()
	c.addImages(store, images)
	c.node.Claim() // the images are older than the cloud
	c.exec("SET GLOBAL userstat = 1")

	backup := filepath.Join(t.TempDir(), "backup")
	c.count("db check", 1, func() { // it fails, because the purge is due
		out, err := TryRun(t, nil, binary, append([]string{"db", "check"}, c.node.Args()...)...)
		if !strings.Contains(fmt.Sprint(out, err), fmt.Sprint(images, " locations checked")) {
			t.Fatalf("db check: %v\n%s", err, out)
		}
	})
	for _, command := range []string{
		"db sync", "db optimize", "db purge --images",
		"store list", "store check", "store clean", "store copy --all --to main", "store convert main", "store rename main",
		"store verify main",
	} {
		c.count(command, 1, func() { c.run(command) })
	}
	c.count("db backup", 1, func() { c.run("db backup", backup) })
	c.node.Start()
	c.countOnNode()
	c.node.Stop()
	c.count("db restore", 1, func() { c.run("db restore --replace", backup) })
	return c.counts
}

type rowCounter struct {
	t      testing.TB
	db     *sql.DB
	node   *Node
	counts []RowCount
}

// countOnNode pauses the services that it does not measure. A service also begins runs by itself, so the least of several
// counts is taken.
func (c *rowCounter) countOnNode() {
	const tries = 3
	var services []struct{ Name string }
	check(c.t, c.node.p.waitFor(func() error { // the services of a cluster are registered last
		c.request("GET", "http://"+c.node.Ops+"/services", "", "", &services)
		if !strings.Contains(fmt.Sprint(services), "rebalancer") {
			return fmt.Errorf("services: %v", services)
		}
		return nil
	}))
	c.run("service pause")
	for _, s := range services {
		control := func(do string) {
			c.request("POST", "http://"+c.node.Ops+"/services", fmt.Sprintf(`{"do": %q, "name": %q}`, do, s.Name), "", nil)
		}
		canPause := s.Name != "cache-reports"
		if canPause {
			control("resume")
		}
		c.count("service "+s.Name, tries, func() { control("run") })
		if canPause {
			control("pause")
		}
	}
	for _, command := range []string{"cache list", "cache prune", "cluster status"} {
		c.count(command, 1, func() { c.run(command) })
	}
	for _, role := range []string{"admin", "member"} {
		c.count("all pages with sort_key=id, as "+role, 1, func() { c.listByID(role) })
	}
}

// listByID sends the requests of glimpse replicate.
func (c *rowCounter) listByID(role string) {
	for _, hidden := range []string{"false", "true"} {
		for next := "/v2/images?limit=100&visibility=all&sort_key=id&sort_dir=asc&os_hidden=" + hidden; next != ""; {
			var page struct{ Next string }
			c.request("GET", c.node.URL(next), "", role+",reader", &page)
			next = page.Next
		}
	}
}

func (c *rowCounter) count(name string, tries int, do func()) {
	// MariaDB updates its statistics in the background. Its choice of indexes must not depend on that.
	c.exec("ANALYZE TABLE images, image_properties, image_locations, glimpse_image_version, glimpse_uploads, glimpse_location_audits")
	least := math.MaxInt
	for range tries {
		before := c.rowsRead()
		do()
		least = min(least, c.rowsRead()-before)
	}
	c.counts = append(c.counts, RowCount{name, least})
}

// rowsRead counts only this database, because other tests use the same server.
func (c *rowCounter) rowsRead() (n int) {
	const query = "SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_schema = DATABASE()"
	check(c.t, c.db.QueryRowContext(c.t.Context(), query).Scan(&n))
	return n
}

func (c *rowCounter) run(command string, args ...string) {
	Run(c.t, nil, c.node.bin, append(append(strings.Fields(command), args...), c.node.Args()...)...)
}

func (c *rowCounter) exec(query string, args ...any) {
	_, err := c.db.ExecContext(c.t.Context(), query, args...)
	check(c.t, err)
}

// request decodes the answer into result, unless that is nil.
func (c *rowCounter) request(method, url, body, roles string, result any) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body))
	check(c.t, err)
	r.Header = http.Header{"Content-Type": {"application/json"}, "X-User-Id": {"u"}, "X-Project-Id": {"p0"}, "X-Roles": {roles}}
	resp, err := http.DefaultClient.Do(r)
	check(c.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	check(c.t, err)
	if resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s %s %s: %s: %.500s", method, url, body, resp.Status, b)
	}
	if result != nil {
		check(c.t, json.Unmarshal(b, result))
	}
}

// addImages adds n active images with one byte of data, of which a fifth is hidden. As many images were deleted today, and as
// many last year.
func (c *rowCounter) addImages(store string, n int) {
	const (
		id       = "INSERT(INSERT(INSERT(INSERT(MD5(seq), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')"
		lastHour = "UTC_TIMESTAMP() - INTERVAL 1 HOUR"
	)
	c.exec("INSERT INTO images (id, name, size, status, visibility, owner, disk_format, container_format, min_disk, min_ram," +
		" protected, os_hidden, created_at, updated_at, deleted, deleted_at)" +
		" SELECT " + id + ", seq, 1, IF(seq % 3 = 0, 'active', 'deleted'), IF(seq % 7 < 2, 'public', 'shared'), CONCAT('p', seq % 2)," +
		" 'raw', 'bare', 0, 0, 0, seq % 5 = 0, " + lastHour + ", " + lastHour + ", seq % 3 > 0," +
		" ELT(seq % 3, " + lastHour + ", UTC_TIMESTAMP() - INTERVAL 1 YEAR) FROM seq_1_to_" + fmt.Sprint(3*n))
	const common, fromImages = "image_id, created_at, deleted, deleted_at", " id, created_at, deleted, deleted_at FROM images"
	c.exec("INSERT INTO image_properties (name, value, " + common + ") SELECT 'os_distro', 'debian'," + fromImages)
	c.exec("INSERT INTO image_locations (value, meta_data, status, "+common+")"+
		" SELECT CONCAT('file://', ?, '/', id), ?, status,"+fromImages, store, `{"store": "main"}`)
	c.exec("INSERT INTO glimpse_image_version SELECT id, 1 FROM images")
	c.exec("INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until)" +
		" SELECT MD5(id), image_id, 'main', '', 1, value, IF(deleted, 'clean', 'done'), 0 FROM image_locations")
	c.exec("INSERT INTO glimpse_location_audits (location_id, audited) SELECT id, UNIX_TIMESTAMP() * 1000000 FROM image_locations")

	rows, err := c.db.QueryContext(c.t.Context(), "SELECT id FROM images WHERE deleted = 0")
	check(c.t, err)
	defer rows.Close()
	for rows.Next() {
		var id string
		check(c.t, rows.Scan(&id))
		check(c.t, os.WriteFile(filepath.Join(store, id), []byte{1}, 0o600))
	}
	check(c.t, rows.Err())
}
