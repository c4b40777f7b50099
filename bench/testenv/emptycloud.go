package testenv

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// EmptyCloud has the machines and servers that docs/new-cloud.md requires. Its Keystone has no Image service.
type EmptyCloud struct {
	*Datacenter
	// Workstation has the package and the CA in its folder, and logs in on the other hosts with SSH.
	Workstation *Host
	Nodes       []*Host
	// DatabaseHost has the command mariadb with all rights on the server of the test process.
	DatabaseHost *Host
	S3           *S3Server
	S3URL        string // for the hosts
}

// aptScript is apt of a Host, which shares /usr with this machine. It leaves the state that the real packages leave.
// The tests of cmd/packages install the real package of Glimpse.
const aptScript = `#!/bin/bash
set -eu
case "$*" in
"install --yes haproxy") mkdir /run/haproxy ;;
"install --yes "/*.deb)
	dpkg-deb --info "$3" >/dev/null
	[ ! -e "$HOME/installed" ] || exit 0
	touch "$HOME/installed"
	mkdir "$HOME"/../changes/share{,-work} 2>/dev/null &&
		mount -t overlay -o "lowerdir=/usr/share,upperdir=$HOME/../changes/share,workdir=$HOME/../changes/share-work" \
			overlay /usr/share
	install -D -m 644 /srv/glimpse.yaml /usr/share/glimpse/glimpse.yaml
	install -D -m 640 -g glimpse /srv/glimpse.yaml /etc/glimpse/glimpse.yaml
	systemctl start glimpse
	;;
"purge --yes glimpse")
	systemctl stop glimpse
	rm "$HOME/installed" /etc/glimpse/glimpse.yaml
	;;
*) exit 1 ;;
esac
`

// makePackage builds a small package with a link to the command glimpse of the host.
const makePackage = `mkdir -p deb/DEBIAN deb/usr/bin; ln -s /usr/local/sbin/glimpse deb/usr/bin/
seq 1000000 >deb/data
printf 'Package: glimpse\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n' >deb/DEBIAN/control
chmod 755 deb/DEBIAN; dpkg-deb -Znone --build deb glimpse_1_all.deb; rm -r deb
`

// ownHome makes Home the folder of root, because all hosts share /root. usermod refuses a user with processes.
const ownHome = `sed -i "/^root:/s|:/root:.*|:$HOME:/bin/bash|" /etc/passwd; mkdir -m 700 .ssh
`

// NewEmptyCloud starts the servers and the hosts.
func NewEmptyCloud(t testing.TB) *EmptyCloud {
	t.Helper()
	Need(t, "dropbear", "ssh", "scp", "ssh-keygen", "dpkg-deb", "mariadb", "versitygw")
	NeedFile(t, "/usr/lib/sftp-server")
	c := &EmptyCloud{Datacenter: NewDatacenter(t)}
	c.Keystone.forgetImageService(t)

	cert, key := c.Issue("IP:" + routerIP)
	pair := filepath.Join(t.TempDir(), "s3.pem")
	writeFile(t, pair, cert+key)
	c.S3 = VersitygwTLS(t, pair, pair)
	c.S3URL = c.Expose(c.S3.URL)

	c.Workstation = c.AddHost("workstation", "10.2.0.5")
	c.Workstation.WriteFile("cloud-ca.pem", c.readFile("ca.pem"), 0o644)
	c.Workstation.WriteFile("cloud-ca-key.pem", c.readFile("ca-key.pem"), 0o600)
	c.Workstation.Shell(t, makePackage+ownHome+`ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
		printf 'StrictHostKeyChecking accept-new\nLogLevel ERROR\n' >.ssh/config`)
	example, err := os.ReadFile(filepath.Join(projectRoot(t), "cmd/packages/glimpse.yaml"))
	check(t, err)
	c.Workstation.WriteFile("/srv/glimpse.yaml", string(example), 0o644)

	c.addDatabaseHost()
	for i := range 3 {
		c.Nodes = append(c.Nodes, c.AddHost(fmt.Sprint("n", i+1), fmt.Sprint("10.0.0.", 11+i)))
	}
	for _, h := range append([]*Host{c.Balancer, c.DatabaseHost}, c.Nodes...) {
		h.WriteFile("/usr/local/sbin/apt", aptScript, 0o755)
		h.WriteFile(".bashrc", "PATH="+hostPath+"\n", 0o644)
		h.Shell(t, ownHome+`echo "$KEY" >.ssh/authorized_keys; mkdir -p /etc/dropbear; dropbear -R -s`,
			"KEY="+strings.TrimSpace(c.Workstation.ReadFile(".ssh/id_ed25519.pub")))
	}
	return c
}

func (c *EmptyCloud) addDatabaseHost() {
	t := c.t
	t.Helper()
	u, err := url.Parse(c.Database)
	check(t, err)
	password, _ := u.User.Password()
	c.DatabaseHost = c.AddHost("db", "10.0.0.3")
	c.DatabaseHost.WriteFile(".my.cnf", fmt.Sprintf("[client]\nhost=%s\nport=%s\nuser=%s\npassword=%s\n",
		u.Hostname(), u.Port(), u.User.Username(), password), 0o600)
	server := mariaDB(t)
	t.Cleanup(func() {
		check(t, server.exec("DROP DATABASE IF EXISTS glance"))
		check(t, server.exec("DROP USER IF EXISTS glance@'%'"))
	})
}

// forgetImageService deletes the objects that seed has created for Glance.
func (k *KeystoneServer) forgetImageService(t testing.TB) {
	t.Helper()
	for collection, name := range map[string]string{
		"users": "glance", "projects": "service", "roles": "service", "services": "glance",
	} {
		k.call(t, "DELETE", "/"+collection+"/"+k.find(t, collection, name), nil)
	}
}
