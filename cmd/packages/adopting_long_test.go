//go:build long

package packages

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// The commands of docs/adopting.md replace the Glance of Debian, and bring it back.
func TestPackageReplacesGlanceOfDebian(t *testing.T) {
	m := newMachine(t, "adduser", "curl", "systemd", "glance-api", "python3-pymysql", "mariadb-server")
	m.boot(t)
	testenv.Run(t, nil, "cp", "-a", "/usr/share/zoneinfo", filepath.Join(m.root, "usr/share")) // Python needs it
	m.run(t, `mariadb-install-db --user=mysql >/dev/null && systemctl start mariadb &&
		mariadb -e "create database glance; create user glance@localhost identified by 'x'; grant all on glance.* to glance@localhost" &&
		install -d -o glance -g glance /var/lib/glance/images /var/log/glance &&
		printf '[database]\nconnection = mysql+pymysql://glance:x@localhost/glance\n[oslo_policy]\nenforce_new_defaults = false\nenforce_scope = false\n' >> /etc/glance/glance-api.conf &&
		runuser -u glance -- glance-manage db_sync && systemctl enable --now glance-api`)
	m.wait(t, "curl -sf "+api)
	first := m.run(t, "id=$("+create+"); echo first | "+upload+"$id/file; echo $id")

	m.run(t, install)
	const adopt = "glimpse adopt /etc/glance/glance-api.conf -o /etc/glimpse/glimpse.yaml --force --set auth.mode=none --set listen.api=127.0.0.1:9292" // without Keystone
	out, err := m.try(t.Context(), adopt)
	_, grant, ok := strings.Cut(out, "these commands give access, and leave it to Glance as well:\n")
	if err == nil || !ok || !strings.Contains(out, "/var/lib/glance/images (stores.file.path)") {
		t.Fatalf("the missing permissions are not reported: %v\n%s", err, out)
	}
	grant, _, _ = strings.Cut(grant, "\nlisten.api")
	m.run(t, "set -e\n"+grant)
	if out, err := m.try(t.Context(), adopt); strings.Contains(out, "these tests failed") || strings.Contains(out, "can't") {
		t.Fatalf("%v\n%s", err, out)
	}
	m.run(t, "glimpse db sync && systemctl disable --now glance-api && systemctl enable --now glimpse && glimpse db claim")
	m.check(t, "curl -sf "+api+"/"+first+"/file", "first")
	second := m.run(t, "id=$("+create+"); echo second | "+upload+"$id/file; echo $id")

	m.run(t, "systemctl disable --now --no-block glimpse && systemctl enable --now glance-api")
	m.wait(t, "systemctl show -P ActiveState glimpse | grep -x inactive && curl -sf "+api)
	m.check(t, "curl -sf "+api+"/"+second+"/file; curl -sf -X DELETE "+api+"/"+second+"; ls /var/lib/glance/images", "second\n"+first)
}
