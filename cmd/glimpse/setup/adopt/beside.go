package adopt

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// besideOffset is the distance between the port of Glance and that of a node on the same machine.
const besideOffset = 100

// converted returns the value of a key, unless the operator has chosen it or the document lacks it.
func (d *document) converted(path string) (value string, ok bool) {
	i := d.index(path)
	if i < 0 || d.keys[i].comment == fromSet || d.keys[i].comment == fromSection {
		return "", false
	}
	return d.keys[i].value.Value, true
}

// MoveBesideGlance changes the port of the Image API, so that Glance keeps its own.
func (r *Result) MoveBesideGlance() {
	key := "listen.api"
	if _, hasTLS := r.document.converted("listen.tls.cert"); hasTLS {
		key = "listen.tls.address"
	}
	address, _ := r.document.converted(key)
	host, port, _ := net.SplitHostPort(address)
	if n, err := strconv.Atoi(port); err == nil {
		r.document.set(key, net.JoinHostPort(host, strconv.Itoa(n+besideOffset)), "Glance keeps the port "+port)
	}
}

var (
	// mysqlURL matches the URL of a database. The groups are the part before its name, the name, and the parameters.
	mysqlURL     = regexp.MustCompile(`^((?:mysql|mariadb)[^?]*/)([^/?@]+)(\?.*)?$`)
	databaseName = regexp.MustCompile(`^[\w$-]+$`)
)

// UseCopy changes the configuration to that of a trial. The copy is another database on the server of Glance's database,
// so that no password must be typed.
func (r *Result) UseCopy(database string) error {
	var parts []string
	if i := r.document.index("registry.url"); i >= 0 {
		parts = mysqlURL.FindStringSubmatch(r.document.keys[i].value.Value)
	}
	switch {
	case !databaseName.MatchString(database):
		return errors.New("use only the name of the database, such as glance_trial")
	case parts == nil:
		return errors.New("it needs MySQL or MariaDB. Otherwise use --set trial=true, and set registry.url to the copy")
	//mutate:false cmd/glimpse/commands.TestAdoptForTrialUsesOnlyTheCopy
	case strings.EqualFold(parts[2], database):
		return fmt.Errorf("%s is the database of Glance itself: name a copy", database)
	}
	r.document.set("registry.url", parts[1]+database+parts[3], "--trial: a copy of Glance's database")
	//mutate:delete cmd/glimpse/commands.TestAdoptForTrialUsesOnlyTheCopy
	r.document.set("trial", true, "--trial")
	if dir := r.document.keys[r.document.index("data_dir")]; dir.comment != fromSet {
		r.document.set("data_dir", filepath.Join(dir.value.Value, "trial"), "--trial: a later node uses nothing of the trial")
	}
	// Billing would take the events for those of the real images.
	//mutate:delete cmd/glimpse/commands.TestAdoptForTrialUsesOnlyTheCopy
	r.document.keys = slices.DeleteFunc(r.document.keys, func(k documentKey) bool { return overlap(k.path, "notifications") })
	return nil
}

// UnsharedStores returns the file stores that belong to one node, unless the operator has chosen that.
func (r *Result) UnsharedStores() (ids []string) {
	for _, k := range r.document.keys {
		if id, ok := strings.CutSuffix(k.path, ".shared"); ok {
			if value, _ := r.document.converted(k.path); value == "false" {
				ids = append(ids, strings.TrimPrefix(id, "stores."))
			}
		}
	}
	return ids
}
