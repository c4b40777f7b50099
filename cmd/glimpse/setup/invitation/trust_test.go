package invitation

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
)

func TestInvitationNeedsUsableCredentials(t *testing.T) {
	for _, c := range []struct {
		want  string
		spoil func(*inviter, *Request)
	}{
		{"lacks cluster.tls", func(_ *inviter, r *Request) { r.Source.Cluster.Label, r.Source.Cluster.KeyringFile = "live", "keys" }},
		{"lacks cluster.tls", func(_ *inviter, r *Request) { r.Source.Cluster.Label, r.Source.Cluster.TLS.CA = "live", "ca.pem" }},
		{"does not match", func(m *inviter, _ *Request) { m.write("ca-key.pem", string(newInviter(t).ca.Key)) }},
		{"CA expired", func(_ *inviter, r *Request) { r.Now = r.Now.Add(2 * time.Hour) }},
		{"is a directory", func(m *inviter, r *Request) { r.Source.Cluster.TLS.CA = m.dir }},
		{"no regular file", func(_ *inviter, r *Request) { r.Sets = []string{"auth.keystone.cafile=" + os.DevNull} }},
		{"does not contain the CA", func(m *inviter, r *Request) {
			m.write("ca.pem", "\ufeff"+string(m.ca.Cert))
			r.Source.Cluster.TLS.CA = m.write("own.pem", string(newInviter(t).ca.Cert))
		}},
		{"more than 16 MiB", func(m *inviter, _ *Request) { testkit.Must(t, os.Truncate(m.write("policy.yaml", ""), MaxSize+1)) }},
		{"contains the key of the CA", func(m *inviter, r *Request) {
			r.Sets = []string{"registry.url=mysql://u@127.0.0.1:1/d?ssl_ca=" + m.write("db.pem", string(m.ca.Cert)+string(m.ca.Key))}
		}},
	} {
		m := newInviter(t)
		r := m.request(shared)
		c.spoil(m, &r)
		_, _, err := Make(r)
		wantError(t, err, c.want)
	}
}

func TestInvitedNodeHasCertificateOnlyForItsCluster(t *testing.T) {
	m := newInviter(t)
	v, _ := m.invite(shared)
	c := m.configure(v, Machine{Sets: []string{"data_dir=" + filepath.Join(m.dir, "new")}}).Cluster
	files := ca.Config{
		CA: m.write("new/ca.pem", v.CA), Cert: m.write("new/node.pem", v.Cert), Key: m.write("new/node-key.pem", v.Key),
		Label: c.Label, Node: v.ID,
	}
	if c.TLS.CA != files.CA || c.TLS.Cert != files.Cert || c.TLS.Key != files.Key {
		t.Errorf("the node reads %+v", c.TLS)
	}
	_, err := ca.OpenIdentity(files)
	testkit.Must(t, err)
	for set, want := range map[string]string{"cluster.label=lab": "for the cluster prod", "node.role=king": "node.role", "nokey": "key=value"} {
		_, _, err = v.Configure(Machine{Sets: []string{set}})
		wantError(t, err, want)
	}
}

func TestStoreTravelsWithItsCAAndStaysInItsZone(t *testing.T) {
	m := newInviter(t)
	m.write("c.pem", "centrefile")
	for invited, joined := range map[string]string{"centre": "rack-1", "rack-1": "centre"} {
		v, _ := m.invite(sites, "node.zone="+invited)
		if (v.Files["stores.centre.cacert/c.pem"] == "centrefile") != (invited == "centre") {
			t.Errorf("%s gets the files %v", invited, v.Files)
		}
		_, _, err := v.Configure(Machine{Sets: []string{"node.zone=" + joined}})
		wantError(t, err, "--zone")
	}
}
