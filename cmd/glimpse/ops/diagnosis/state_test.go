package diagnosis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/disk"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/services/auditing"
	"glimpse/registry"
	"glimpse/registry/base/advice"
	"glimpse/registry/periodic"
)

func TestFileExpiresWithFirstCertificateThatWasNotRenewed(t *testing.T) {
	distribution := testkit.CertificateUntil(t, "retired", -100)
	for i := range maxOwnAuthorities {
		distribution = append(distribution, testkit.CertificateUntil(t, fmt.Sprint(i), 900)...)
	}
	for name, c := range map[string]struct {
		text []byte
		days int
	}{
		"a chain":        {slices.Concat(testkit.CertificateUntil(t, "leaf", 90), testkit.CertificateUntil(t, "intermediate", 5)), 5},
		"a renewed CA":   {slices.Concat(testkit.CertificateUntil(t, "ca", 900), testkit.CertificateUntil(t, "ca", 5)), 900},
		"a distribution": {distribution, 900},
	} {
		if got := FindExpiry("key", c.text); len(got) != 1 || int(time.Until(got[0].At).Hours()/24) != c.days {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestCertificatesOfDatabaseURLAreFound(t *testing.T) {
	var c config.Config
	c.Registry.URL = "mysql://user:pass?word@127.0.0.1/glance?ssl_ca=%2Fetc%2Fca.pem&ssl_cert=/etc/node.pem"
	if files := CertificateFiles(c); files["registry.url.ssl_ca"] != "/etc/ca.pem" || files["registry.url.ssl_cert"] != "/etc/node.pem" {
		t.Errorf("%v", files)
	}
}

func TestServicesWithOneCauseAreOneProblem(t *testing.T) {
	got := Texts(State{Services: []periodic.Status{
		{Name: "a", Err: fmt.Errorf("a: write /x: %w", syscall.EROFS)},
		{Name: "b", Err: errors.Join(fmt.Errorf("b: %w", syscall.EROFS), errors.New("more"))},
		{Name: "c"},
	}}.Problems())
	if len(got) != 1 || !strings.HasPrefix(got[0], "the services a, b fail (read-only file system): ") {
		t.Errorf("%q", got)
	}
}

func TestStateNamesKindAndRemedy(t *testing.T) {
	for _, c := range []struct {
		state  State
		kind   Kind
		remedy string
	}{
		{State{DiskFault: disk.Silent}, CacheDiskFails, "check the disk of cache.disk.path"},
		{State{DiskFault: disk.Full, DiskFull: true}, CacheDiskFull, "free space"},
		{State{DataFault: disk.Full}, DataFolderFails, "data_dir"},
		{State{DamagedImages: []auditing.Damage{{ImageID: "a"}}}, ImagesDamaged, "glimpse db check"},
		{State{OnlyCopies: []advice.Advice{{Cause: "node a", Remedy: "start this node"}}}, OnlyCopyAbsent, "start this node"},
		{State{DeletionPause: registry.ErrCopiedDatabase}, DeletionPaused, "registry.url"},
		{State{DeletionPause: registry.ErrHalfLoaded}, DeletionPaused, "glimpse_holds"},
		{State{DeletionPause: registry.ErrOtherDatabase}, OtherDatabase, "registry.url"},
		{State{DeletionPause: registry.ErrTrial}, Trial, "trial: true"},
	} {
		if got := c.state.Problems(); len(got) != 1 || got[0].Kind != c.kind || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("%s: %+v", c.kind, got)
		}
	}
}

func TestColonInCauseBeginsNoRemedy(t *testing.T) {
	fault := advice.Advice{Cause: "node rack: 1 does not run", Remedy: "start it"}
	if got := (State{OnlyCopies: []advice.Advice{fault}}).Problems()[0]; got.Cause != fault.Cause {
		t.Errorf("%+v", got)
	}
}
