package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// ready is the last line that startServices prints.
const ready = "the cloud is ready"

// caFile is the CA that Nova trusts for the Image service.
const caFile = "/etc/cloud/ca.pem"

// services starts the services in the namespaces of the cloud. The first error ends the start.
type services struct {
	ctx     context.Context
	out     io.Writer
	begun   time.Time
	one     *machine // has all services
	two     *machine // has only a hypervisor
	failure error
}

// startServices starts the cloud in the folder dir, and then waits.
func startServices(ctx context.Context, dir string, out io.Writer) error {
	s := &services{ctx: ctx, out: out, begun: time.Now()}
	s.step("", func() error { return exec.CommandContext(ctx, "ip", "link", "set", "lo", "up").Run() })
	s.step("the machines exist", func() (err error) {
		if s.one, err = newMachine(dir, 1); err == nil {
			s.two, err = newMachine(dir, 2)
		}
		return err
	})
	s.startBase()
	s.startKeystone()
	s.startImages(dir)
	s.startVolumes()
	s.startCompute()
	s.run("openstack --os-cloud admin flavor create --ram 128 --disk 1 small",
		"openstack --os-cloud admin image create --public --disk-format qcow2 --container-format bare --file "+filepath.Join(dir, guestFile)+" guest")
	s.step("the flavor small and the image guest exist", func() error { return nil })
	if s.failure != nil {
		return s.failure
	}
	fmt.Fprintln(out, ready)
	<-ctx.Done()
	return nil
}

// step runs fn, unless an earlier step has failed. After a success, step prints the text reached.
func (s *services) step(reached string, fn func() error) {
	if s.failure != nil {
		return
	}
	if s.failure = fn(); s.failure == nil && reached != "" {
		fmt.Fprintf(s.out, "%4.0f s: %s\n", time.Since(s.begun).Seconds(), reached)
	}
}

// run runs commands on the first machine.
func (s *services) run(commands ...string) {
	for _, c := range commands {
		s.step("", func() error { return s.one.run(s.ctx, "sh", "-ec", c) })
	}
}

// start starts a service on the first machine.
func (s *services) start(name, user string, args ...string) {
	s.step("", func() error { return s.one.start(s.ctx, name, user, args...) })
}

// startWeb starts a service that uWSGI runs.
func (s *services) startWeb(name, user string, port int, module string) {
	s.start(name, user, "uwsgi_python3", "--http-socket", fmt.Sprint("127.0.0.1:", port), "--module", module, "--master", "--processes", "1", "--threads", "4",
		"--enable-threads", "--need-app", "--buffer-size", "65535", "--add-header", "Connection: close")
}

// wait waits until a server accepts connections.
func (s *services) wait(name, address string) {
	s.step(name+" answers", func() error {
		ctx, cancel := context.WithTimeout(s.ctx, 10*time.Minute)
		defer cancel()
		for {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			if err == nil {
				return c.Close()
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("%s does not answer: %w", name, err)
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
}

// startBase starts the database and the message queue.
func (s *services) startBase() {
	s.run("install -d -o mysql -g mysql /run/mariadbd; install -d -m 1777 /run/lock; install -d -o nova -g nova /run/lock/nova; install -d -o cinder -g cinder /run/lock/cinder",
		"[ -d /var/lib/mariadb/mysql ] || mariadb-install-db --user=mysql --skip-test-db")
	s.start("mariadb", "mysql", "mariadbd", "--no-defaults", "--datadir=/var/lib/mariadb", "--socket=/run/mariadbd/mysqld.sock", "--bind-address=127.0.0.1", "--skip-name-resolve",
		"--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0", "--max-connections=500", "--performance-schema=off")
	s.start("rabbitmq", "rabbitmq", "RUNNING_UNDER_SYSTEMD=true", "RABBITMQ_NODENAME=rabbit@localhost", "RABBITMQ_LOGS=-", "RABBITMQ_ENABLED_PLUGINS_FILE=/dev/null",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none", "/usr/lib/rabbitmq/bin/rabbitmq-server")
	s.wait("MariaDB", "127.0.0.1:3306")
	var sql strings.Builder
	for _, name := range []string{"keystone", "placement", "nova", "nova_api", "nova_cell0", "cinder", "glance"} {
		fmt.Fprintf(&sql, "CREATE DATABASE %s CHARACTER SET utf8mb3; ", name)
	}
	s.run(fmt.Sprintf(`mariadb -e "%s GRANT ALL ON *.* TO cloud@127.0.0.1 IDENTIFIED BY 'secret'"`, sql.String()))
}

func (s *services) startKeystone() {
	s.run("keystone-manage db_sync", "keystone-manage fernet_setup --keystone-user keystone --keystone-group keystone",
		"keystone-manage credential_setup --keystone-user keystone --keystone-group keystone",
		"keystone-manage bootstrap --bootstrap-password secret --bootstrap-region-id RegionOne --bootstrap-public-url http://127.0.0.1:5000/v3 --bootstrap-internal-url http://127.0.0.1:5000/v3")
	s.startWeb("keystone", "keystone", 5000, "keystone.wsgi.api:application")
	s.wait("Keystone", "127.0.0.1:5000")
	s.run("python3 /usr/lib/cloud/catalog.py")
}

// startImages installs the package of Glimpse on both machines, and starts a node behind HAProxy on the first one.
func (s *services) startImages(dir string) {
	for _, m := range []*machine{s.one, s.two} {
		s.step("", func() error {
			return m.run(s.ctx, "dpkg", "--install", "--force-confold", filepath.Join(dir, packageFile))
		})
	}
	s.run("sh -e /usr/lib/cloud/certificates.sh", "glimpse db sync")
	s.step("", func() error {
		ca, err := os.ReadFile(filepath.Join(s.one.root, caFile))
		return errors.Join(err, s.two.write(caFile, string(ca)))
	})
	s.start("glimpse", "glimpse", "glimpse", "serve")
	s.start("haproxy", "haproxy", "haproxy", "-db", "-f", "/etc/haproxy/haproxy.cfg")
	s.wait("Glimpse", "127.0.0.1:9392")
	s.wait("HAProxy", "127.0.0.1:9292")
}

func (s *services) startVolumes() {
	s.run("cinder-manage db sync", "install -d -m 777 /srv/volumes")
	s.startWeb("cinder-api", "cinder", 8776, "cinder.wsgi.api:application")
	s.start("cinder-scheduler", "cinder", "cinder-scheduler")
	s.start("cinder-volume", "cinder", "cinder-volume")
}

// startCompute starts Placement and Nova, and waits for both hypervisors.
func (s *services) startCompute() {
	s.run("placement-manage db sync", "nova-manage api_db sync", "nova-manage cell_v2 map_cell0 --database_connection mysql+pymysql://cloud:secret@127.0.0.1/nova_cell0",
		"nova-manage db sync", "nova-manage cell_v2 create_cell --name cell1",
		"ssh-keygen -q -t ed25519 -N '' -f /var/lib/nova/key", "chown nova /var/lib/nova/key")
	s.startWeb("placement", "placement", 8778, "placement.wsgi.api:application")
	s.start("neutron", "nova", "python3", "/usr/lib/cloud/neutron.py")
	s.wait("RabbitMQ", "127.0.0.1:5672")
	s.startWeb("nova-api", "nova", 8774, "nova.wsgi.osapi_compute:application")
	s.start("nova-conductor", "nova", "nova-conductor")
	s.start("nova-scheduler", "nova", "nova-scheduler")
	s.wait("Placement", "127.0.0.1:8778")
	for _, m := range []*machine{s.one, s.two} {
		s.step("", func() error { return s.startHypervisor(m) })
	}
	s.step("both hypervisors work", func() error {
		for s.ctx.Err() == nil {
			if s.one.run(s.ctx, "sh", "-c", "[ $(mariadb -N nova -e 'SELECT COUNT(*) FROM compute_nodes') = 2 ]") == nil {
				return s.one.run(s.ctx, "nova-manage", "cell_v2", "discover_hosts")
			}
			time.Sleep(time.Second)
		}
		return s.ctx.Err()
	})
}

// startHypervisor starts libvirt, nova-compute, and the SSH server with which Nova copies disks.
func (s *services) startHypervisor(m *machine) error {
	key, err := os.ReadFile(filepath.Join(s.one.root, "/var/lib/nova/key"))
	public, err2 := os.ReadFile(filepath.Join(s.one.root, "/var/lib/nova/key.pub"))
	err = errors.Join(err, err2,
		m.write("/var/lib/nova/.ssh/id_ed25519", string(key)), m.write("/var/lib/nova/.ssh/authorized_keys", string(public)),
		m.write("/var/lib/nova/.ssh/config", "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n"))
	if err == nil {
		err = m.run(s.ctx, "sh", "-ec", `chown -R nova:nova /var/lib/nova/.ssh; chmod 600 /var/lib/nova/.ssh/*
			install -d -m 1777 /run/lock; install -d -o nova -g nova /run/lock/nova; install -d /run/sshd; ssh-keygen -A`)
	}
	if err == nil {
		err = m.start(s.ctx, "sshd", "root", "/usr/sbin/sshd", "-D", "-e", "-o", "ListenAddress="+m.address)
	}
	if err == nil {
		err = m.start(s.ctx, "libvirtd", "root", "libvirtd", "--listen")
	}
	if err == nil {
		s.wait("libvirt of "+m.name, m.address+":16509")
		err = m.start(s.ctx, "nova-compute", "nova", "nova-compute", "--config-file", "/etc/nova/nova.conf", "--config-file", "/etc/nova/nova-compute.conf")
	}
	return err
}
