package auditing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func TestDamagedObjectIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		main, second []byte // the data now
		cached       []int  // chunks in the cache
		repaired     int    // locations
	}{
		"flipped bit":         {main: flip(data, 70), second: data, repaired: 1},
		"many flipped bits":   {main: flip(data, 0, 64, 130, 299), second: data, repaired: 1},
		"zeros":               {main: make([]byte, 300), second: data, repaired: 1},
		"too short":           {main: data[:100], second: data, repaired: 1},
		"too long":            {main: append(bytes.Clone(data), 1), second: data, repaired: 1},
		"both copies damaged": {main: flip(data, 70), second: flip(data, 140), repaired: 2},
		"copy in the cache":   {main: flip(data, 70), second: flip(data, 71), cached: []int{1}, repaired: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, nil)
				m := b.add(data)
				m = origintest.AddLocation(t, b.reg, m, "second", b.second, data)
				b.run(0, 0) // new data counts as audited
				b.run(2, 0)
				b.cacheChunks(m, c.cached...)
				b.main.Damage(m.ID, c.main)
				b.second.Damage(m.ID, c.second)
				b.run(2, 0)
				if n := b.Count(Repaired); n != int64(c.repaired) || b.Damaged() != 0 {
					t.Errorf("%d locations were repaired, %d are damaged", n, b.Damaged())
				}
				b.checkLocations(m, data, 2)
				time.Sleep(registry.DamagedObjectAge - time.Hour)
				b.reap(2) // the damaged object stays for some days
				for range 5 {
					time.Sleep(48 * time.Hour)
					b.reapAll()
				}
				b.reap(1)
				b.checkLocations(m, data, 2)
				_, err := b.RunOnce(t.Context()) // adds the new locations
				testkit.Must(t, err)
				b.run(2, 0)
			})
		})
	}
}

// The former data of the image is damaged too, but nobody uses it.
func TestDamagedRawDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		disk := backendtest.MakeData(1024)
		file := origintest.MakeQcow2(disk)
		m := origintest.AddGlanceImage(t, b.reg, b.main, file, func(m *image.Image) { m.DiskFormat, m.ContainerFormat = new("qcow2"), new("bare") })
		m = origintest.AddLocation(t, b.reg, m, "second", b.second, file)
		m, err := b.operations.Copier.Convert(t.Context(), m, nil)
		testkit.Must(t, err)
		b.run(0, 0)
		b.run(2, 0)
		b.main.Damage(path.Base(m.Locations[0].URL.Reveal()), flip(disk, 70))
		b.run(2, 0)
		if n := b.Count(Repaired); n != 1 || b.Damaged() != 0 {
			t.Errorf("%d locations were repaired, %d are damaged", n, b.Damaged())
		}
		b.checkLocations(m, disk, 2)
	})
}

// An object may be lost only for this node, so that its location must stay.
func TestLostObjectIsStoredAgainBesideItsLocation(t *testing.T) {
	for name, lose := range map[string]func(*bench, image.Image){
		"missing": func(b *bench, m image.Image) {
			testkit.Must(b.t, b.main.Delete(b.t.Context(), backends.NewLocator(m.Locations[0].URL.Reveal())))
		},
		"overwritten": func(b *bench, m image.Image) { b.main.Replace(m.ID, flip(data, 70)) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, nil)
			m := b.add(data)
			b.run(1, 0)
			b.cacheChunks(m, 0, 1, 2, 3, 4)
			lose(b, m)
			objects := b.main.Len()
			b.run(1, 0)
			got := b.record(m)
			if b.Count(Repaired) != 1 || len(got.Locations) != 2 || got.Locations[0].URL != m.Locations[0].URL || b.main.Len() != objects+1 {
				t.Fatalf("%d repaired, %d locations, %d objects\n%s", b.Count(Repaired), len(got.Locations), b.main.Len(), b.log.String())
			}
			if read, err := b.read(m, 1); err != nil || !bytes.Equal(read, data) {
				t.Errorf("the new location: %v", err)
			}
			if _, err := b.RunOnce(t.Context()); err != nil || len(b.record(m).Locations) != 2 || b.Count(Repaired) != 1 {
				t.Errorf("the next audit has stored the data again: %v", err)
			}
			b.reap(objects + 1)
		})
	}
}

// Node n2 uses the same database, but its configuration leads to another server, which has nothing or other data under
// the names of the objects.
func TestWrongServerChangesNoImage(t *testing.T) {
	for name, other := range map[string][]byte{"nothing": nil, "equal size": flip(data, 0, 64, 128, 192, 256), "too short": data[:100], "too long": append(bytes.Clone(data), 1)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				right := newBench(t, nil)
				all := []image.Image{right.add(data), origintest.AddGlanceImage(t, right.reg, right.main, data, nil)}
				right.run(0, 0) // new data counts as audited
				right.run(2, 0)
				// The audit has hashed both images. The third one gets only a pin.
				unhashed := origintest.AddGlanceImage(t, right.reg, right.main, data, nil)
				right.cacheChunks(unhashed, 0)
				all = append(all, unhashed)
				wrong := newBench(t, func(c *settings) { c.Registry, c.NodeID = right.reg, "n2" })
				for _, m := range all {
					wrong.cacheChunks(m, 0, 1, 2, 3, 4)
					if other != nil {
						wrong.main.Replace(m.ID, other)
					}
				}
				for range 15 {
					_, err := wrong.RunOnce(t.Context())
					testkit.Must(t, err)
					right.reapAll()
					time.Sleep(24 * time.Hour)
				}
				for _, m := range all {
					if got := right.record(m); got.Locations[0].URL != m.Locations[0].URL {
						t.Error("the location is gone")
					}
					got, err := right.read(m, 0)
					if err != nil || !bytes.Equal(got, data) {
						t.Errorf("the node with the right server reads %d bytes, %v", len(got), err)
					}
				}
				if right.main.Len() != len(all) {
					t.Errorf("%d objects are left", right.main.Len())
				}
			})
		})
	}
}

// A database that was restored in parts can assign the manifest of one image to another.
func TestManifestOfAnotherImageDamagesNothing(t *testing.T) {
	b := newBench(t, nil)
	other := flip(data, 0, 64, 128, 192, 256)
	m, n := b.add(data), b.add(other)
	b.run(2, 0)
	b.cacheChunks(m, 0, 1, 2, 3, 4)
	c, ok, err := b.reg.VerifiedContent(t.Context(), m.Locations[0].ID)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	c.LocationID = n.Locations[0].ID
	testkit.Must(t, b.reg.SaveContent(t.Context(), c, nil))
	b.run(2, 0)
	b.checkLocations(n, other, 1)
	if got, _, err := b.reg.VerifiedContent(t.Context(), c.LocationID); err != nil || got.Key == c.Key || b.Count(Repaired) != 0 {
		t.Errorf("the wrong manifest is still in use: %v", err)
	}
}

// forgetful is a store that damages all data that it receives.
type forgetful struct{ backends.Store }

func (s forgetful) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return forgetfulWriter{w}, err
}

type forgetfulWriter struct{ backends.Writer }

func (w forgetfulWriter) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return w.Writer.Write(b)
	}
	return w.Writer.Write(flip(b, 0))
}

func TestReplacementIsReadBeforeItIsUsed(t *testing.T) {
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = forgetful{c.Stores[0].Backend} })
	m := b.add(data)
	m = origintest.AddLocation(t, b.reg, m, "second", b.second, data)
	b.run(2, 0)
	b.main.Damage(m.ID, flip(data, 70))
	b.run(1, 1)
	if got := b.record(m); got.Locations[0].URL != m.Locations[0].URL {
		t.Error("a damaged object has replaced another one")
	}
	b.reap(1)
}

func TestUnrepairableDataIsMarkedUntilItIsRestored(t *testing.T) {
	b := newBench(t, nil)
	m, good := b.add(data), b.add(data[1:])
	b.run(2, 0)
	b.main.Replace(m.ID, flip(data, 70))
	b.run(1, 1)
	b.config.Period = 100 * time.Hour // from now on, only damaged locations are audited
	if _, err := b.read(m, 0); !errors.Is(err, origin.ErrBadData) || image.KindOf(err) != image.Unavailable {
		t.Errorf("the damaged data is served: %v", err)
	}
	b.checkLocations(good, data[1:], 1)
	b.run(0, 0)
	if b.Damaged() != 1 || b.errors() != 1 || !strings.Contains(b.log.String(), "Restore the object from a backup") {
		t.Errorf("%d damaged, the log:\n%s", b.Damaged(), b.log.String())
	}
	otherNode := New(b.config)
	if err := otherNode.CountDamaged(t.Context()); err != nil || otherNode.Damaged() != 1 {
		t.Errorf("another node counts %d: %v", otherNode.Damaged(), err)
	}
	b.main.Replace(m.ID, flip(data, 71)) // another version, which is wrong too
	b.run(0, 1)
	b.run(0, 0)
	b.main.Replace(m.ID, data)
	b.checkLocations(m, data, 1) // it is served before its next audit
	b.run(1, 0)
	b.checkLocations(m, data, 1)
	if b.Damaged() != 0 || b.errors() != 1 || b.main.Len() != 2 {
		t.Errorf("%d damaged, %d objects, the log:\n%s", b.Damaged(), b.main.Len(), b.log.String())
	}
}

// A wrong configuration can make all objects of a store missing. They are readable as soon as it is
// corrected.
func TestMissingObjectIsReportedAndNotMarked(t *testing.T) {
	b := newBench(t, nil)
	m := b.add(data)
	b.run(1, 0)
	testkit.Must(t, b.main.Delete(t.Context(), backends.NewLocator(m.Locations[0].URL.Reveal())))
	b.run(0, 1)
	if b.Damaged() != 1 || b.errors() != 1 || !strings.Contains(b.log.String(), "is missing in its store") {
		t.Errorf("%d damaged, the log:\n%s", b.Damaged(), b.log.String())
	}
	b.main.Replace(m.ID, data)
	b.checkLocations(m, data, 1)
	b.run(1, 0)
	if b.Damaged() != 0 {
		t.Error("the object is still reported")
	}
}

func TestDamageWithoutManifestIsMarked(t *testing.T) {
	b := newBench(t, nil)
	m, unhashed := b.add(data), origintest.AddGlanceImage(t, b.reg, b.main, data, nil)
	b.main.Replace(m.ID, flip(data, 1))
	b.run(1, 1)
	if _, err := b.read(m, 0); !errors.Is(err, origin.ErrBadData) {
		t.Errorf("the damaged data is served: %v", err)
	}
	if b.Count(Unhashed) != 1 {
		t.Error("the image without a hash was not found")
	}
	if b.record(unhashed).HashValue == nil {
		t.Error("the image has got no hash")
	}
}

func TestForeignDataIsOnlyMarked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*settings)
		key    string // of the object; "": the id of the image
	}{
		"read-only store":       {change: func(c *settings) { c.Stores[0].ReadOnly = true }},
		"location of a user":    {key: "somebodys"},
		"object of another one": {change: func(c *settings) { c.Stores[0].Owns = func(backends.Locator) bool { return false } }},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, c.change)
			m := b.add(data)
			key := m.ID
			if c.key != "" {
				key = c.key
				b.main.Replace(key, data)
				var err error
				m, err = b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
					m.Locations[0].URL = secret.Text("mem://m/" + key)
					return nil
				})
				testkit.Must(t, err)
			}
			m = origintest.AddLocation(t, b.reg, m, "second", b.second, data)
			b.run(2, 0)
			objects := b.main.Len()
			b.main.Replace(key, flip(data, 70))
			b.run(1, 1)
			if got := b.record(m); got.Locations[0].URL != m.Locations[0].URL || b.main.Len() != objects {
				t.Error("the store was changed")
			}
			if got, err := b.read(m, 1); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the other location: %v", err)
			}
			if _, err := b.read(m, 0); !errors.Is(err, origin.ErrBadData) {
				t.Errorf("the damaged data is served: %v", err)
			}
		})
	}
}

// disturbed is a store that returns wrong data at first.
type disturbed struct {
	backends.Store
	wrong atomic.Int32 // reads that will be wrong
}

func (s *disturbed) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.Open(ctx, at, v, off, n)
	if err != nil || s.wrong.Add(-1) < 0 {
		return r, err
	}
	b, err := io.ReadAll(r)
	return io.NopCloser(bytes.NewReader(flip(b, 0))), err
}

func TestDamageIsReadTwice(t *testing.T) {
	var s disturbed
	b := newBench(t, func(c *settings) { s.Store, c.Stores[0].Backend = c.Stores[0].Backend, &s })
	m := b.add(data)
	for range 2 { // without a manifest, and with one
		s.wrong.Store(1)
		b.run(1, 0)
		if reads := 1 - s.wrong.Load(); reads != 2 || b.Count(Repaired) != 0 || b.Damaged() != 0 {
			t.Errorf("%d reads, %d repaired, %d damaged", reads, b.Count(Repaired), b.Damaged())
		}
	}
	b.checkLocations(m, data, 1)
}

func TestUnavailableStoreIsAuditedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &origintest.FlakyStore{}
		b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.Period = f, 2*time.Hour })
		f.Store = b.main
		var all []image.Image
		for range 10 {
			all = append(all, b.add(data))
		}
		time.Sleep(48 * time.Hour)
		b.run(0, 0) // their audits are spread over the next two hours
		time.Sleep(2 * time.Hour)
		f.StatErr = backends.ErrUnavailable
		b.run(0, maxStoreFailures)
		f.StatErr = nil
		b.run(10-maxStoreFailures, 0)
		b.run(0, 0)
		time.Sleep(retryTime)
		b.run(maxStoreFailures, 0)
		for _, m := range all {
			b.checkLocations(m, data, 1)
		}
		if f.Faults == 0 || b.Damaged() != 0 {
			t.Errorf("%d faults, %d damaged", f.Faults, b.Damaged())
		}
	})
}

func TestWrongCopiesAreNotUsed(t *testing.T) {
	b := newBench(t, nil)
	m := b.add(data)
	m = origintest.AddLocation(t, b.reg, m, "second", b.second, data)
	b.run(2, 0)
	r, err := b.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
	testkit.Must(t, err)
	b.cache.AddChunk(r.Object.Key, 1, flip(data[64:128], 3))
	b.main.Damage(m.ID, flip(data, 70))
	b.second.Damage(m.ID, flip(data, 71))
	b.run(0, 2)
	b.reap(1)
}

// dying is a registry to which a killed node has no access.
type dying struct {
	database
	dead atomic.Bool
}

var errDead = image.Errorf(image.Unavailable, "the node was killed")

func (d *dying) ClaimAudit(ctx context.Context, a registry.LocationAudit, token string, hold time.Duration) (bool, error) {
	if d.dead.Load() {
		return false, errDead
	}
	return d.database.ClaimAudit(ctx, a, token, hold)
}

func (d *dying) ReplaceLocation(ctx context.Context, up registry.Upload, old image.Location, a registry.Activation) (image.Image, error) {
	if d.dead.Load() {
		return image.Image{}, errDead
	}
	return d.database.ReplaceLocation(ctx, up, old, a)
}

func (d *dying) AbortUpload(ctx context.Context, token string, clean bool) error {
	if d.dead.Load() {
		return errDead
	}
	return d.database.AbortUpload(ctx, token, clean)
}

func (d *dying) RenewUpload(ctx context.Context, token string) error {
	if d.dead.Load() {
		return errDead
	}
	return d.database.RenewUpload(ctx, token)
}

func (d *dying) ReplacePin(ctx context.Context, p registry.Pin) error {
	if d.dead.Load() {
		return errDead
	}
	return d.database.ReplacePin(ctx, p)
}

// killing is a store that kills the node at a write or at a commit.
type killing struct {
	backends.Store
	reg      *dying
	atCommit bool
}

func (s *killing) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return &killingWriter{Writer: w, s: s}, err
}

type killingWriter struct {
	backends.Writer
	s *killing
}

func (w *killingWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	if len(b) > 0 && !w.s.atCommit {
		w.s.reg.dead.Store(true)
		return n, errDead
	}
	return n, err
}

func (w *killingWriter) Commit(ctx context.Context) (backends.Locator, error) {
	w.s.reg.dead.Store(true)
	return w.Writer.Commit(ctx)
}

func (w *killingWriter) Cancel() error { return errDead }

func TestKilledRepairLeavesNoObject(t *testing.T) {
	for name, atCommit := range map[string]bool{"while it writes": false, "after the object is complete": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reg := &dying{}
				store := &killing{reg: reg, atCommit: atCommit}
				n1 := newBench(t, func(c *settings) {
					reg.database, c.Registry = c.Registry, reg
					store.Store, c.Stores[0].Backend = c.Stores[0].Backend, store
				})
				m := n1.add(data)
				m = origintest.AddLocation(t, n1.reg, m, "second", n1.second, data)
				n1.run(0, 0) // new data counts as audited
				n1.run(2, 0)
				n1.main.Damage(m.ID, flip(data, 70))
				time.Sleep(time.Second)
				if _, err := n1.RunOnce(t.Context()); err == nil || !reg.dead.Load() {
					t.Fatalf("the node was not killed: %v", err)
				}

				time.Sleep(time.Hour) // the claim and the lease of the upload end
				n2 := newBench(t, func(c *settings) {
					c.Registry = reg.database
					c.Stores[0].Backend, c.Stores[1].Backend = n1.main, n1.second
				})
				n2.main = n1.main
				n2.reap(1)
				n2.run(2, 0)
				if n2.Count(Repaired) != 1 {
					t.Errorf("%d repaired", n2.Count(Repaired))
				}
				n2.checkLocations(m, data, 2)
				n2.reap(2) // the damaged object stays for some days
			})
		})
	}
}

// counting is a store that counts the reads.
type counting struct {
	backends.Store
	reads *atomic.Int32
}

func (s counting) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	s.reads.Add(1)
	return s.Store.Open(ctx, at, v, off, n)
}

// Each node of a cluster has a folder of its own.
func TestFolderOfANodeIsAuditedThere(t *testing.T) {
	n1 := newBench(t, func(c *settings) { c.Clustered, c.Stores[0].Unshared = true, true })
	n2 := newBench(t, func(c *settings) {
		c.Clustered, c.Stores[0].Unshared, c.NodeID, c.Registry = true, true, "n2", n1.reg
		c.Stores[1].Backend = n1.second
	})
	m := n1.add(data) // a Glance has written it, so that the registry does not know its node
	n2.run(0, 0)
	n1.run(1, 0)
	m = origintest.AddLocation(t, n1.reg, m, "second", n1.second, data)
	n2.run(1, 0)
	n1.main.Damage(m.ID, flip(data, 70))
	n1.run(2, 0)
	m = n1.record(m)
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.Metadata["store"] == "main" })
	if node, err := n1.reg.Holder(t.Context(), m.Locations[i].ID); err != nil || node != "n1" || n1.Count(Repaired) != 1 {
		t.Errorf("the new object is on %q, %v", node, err)
	}
	n2.run(1, 0)
	n1.checkLocations(m, data, 2)
}

func TestDamageThatAClientReadsIsRepairedAtOnce(t *testing.T) {
	b := newBench(t, nil)
	m := b.add(data)
	m = origintest.AddLocation(t, b.reg, m, "second", b.second, data)
	b.run(2, 0)
	b.config.Period = 100 * time.Hour
	b.main.Damage(m.ID, flip(data, 70))
	b.run(0, 0)
	r, err := b.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
	testkit.Must(t, err)
	for range 3 {
		b.ReportWrongChunk(r.Object)
	}
	<-b.Due()
	b.run(2, 0)
	b.checkLocations(m, data, 2)
	b.ReportWrongChunk(r.Object) // too early
	b.run(0, 0)
	if len(b.Due()) != 0 || b.Count(Repaired) != 1 {
		t.Errorf("%d runs are due, %d repaired", len(b.Due()), b.Count(Repaired))
	}
}

func TestMissingObjectThatAClientReadsIsStoredAgainAtOnce(t *testing.T) {
	flaky := &origintest.FlakyStore{}
	b := newBench(t, func(c *settings) { flaky.Store, c.Stores[0].Backend = c.Stores[0].Backend.(*mem.Store), flaky })
	add := func() image.Image { return origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data) }
	missing, unavailable := add(), add()
	b.run(4, 0)
	b.config.Period = 100 * time.Hour
	read := func(m image.Image) {
		t.Helper()
		r, err := b.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
		testkit.Must(t, err)
		got, err := origintest.ReadObject(t.Context(), b.source.Reader, r.Object, 0, r.Object.Size)
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	}
	flaky.OpenErr = backends.ErrUnavailable
	read(unavailable)
	if len(b.Due()) != 0 {
		t.Error("an unavailable store starts an audit")
	}
	flaky.OpenErr = nil
	testkit.Must(t, b.main.Delete(t.Context(), backends.NewLocator(missing.Locations[0].URL.Reveal())))
	read(missing)
	if len(b.Due()) != 1 {
		t.Fatal("the missing object starts no audit")
	}
	b.run(1, 0) // the other locations are not read
	if got := b.record(missing); b.Count(Repaired) != 1 || len(got.Locations) != 3 {
		t.Errorf("%d repaired, the image has %d locations", b.Count(Repaired), len(got.Locations))
	}
	for range 100 { // other clients
		b.ReportMissing(missing.ID, missing.Locations[0].ID)
	}
	b.run(0, 0)
}

// The first audits after an upgrade must not begin all at once.
func TestFirstAuditsAreSpreadOverThePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *settings) { c.Period = 720 * time.Hour })
		for range 60 {
			b.add(data)
		}
		time.Sleep(10_000 * time.Hour)
		b.run(0, 0)
		for range 12 {
			time.Sleep(60 * time.Hour)
			r, err := b.RunOnce(t.Context())
			if err != nil || r.Seen != r.Done || r.Seen < 3 || r.Seen > 7 {
				t.Errorf("%+v %v in a twelfth of the period", r, err)
			}
		}
		b.run(0, 0)
	})
}

// slow is the limiter of a service with 300 bytes per second.
type slow struct{}

func (slow) WaitBytes(ctx context.Context, n int64) error {
	return pause.For(ctx, time.Duration(n)*time.Second/300)
}

func (slow) WaitRequest(context.Context) error { return nil }

func TestNodesShareTheWorkWithinTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int32
		reg := sqltest.New(t, time.Minute)
		change := func(c *settings) {
			c.Registry, c.Period = reg, time.Minute
			c.Stores[0].Backend = counting{c.Stores[0].Backend, &reads}
		}
		n1 := newBench(t, change)
		n2 := newBench(t, func(c *settings) { c.Stores[0].Backend = n1.main; change(c) })
		for range 20 {
			n1.add(data)
		}
		n1.run(0, 0) // new data counts as audited
		time.Sleep(time.Hour)
		begun := time.Now()
		var nodes sync.WaitGroup
		var seen atomic.Int32
		for _, n := range []*bench{n1, n2} {
			nodes.Go(func() {
				r, err := n.RunOnce(pause.WithLimiter(t.Context(), slow{}))
				if err != nil || r.Done != r.Seen || r.Seen < 5 {
					t.Errorf("%+v %v", r, err)
				}
				seen.Add(int32(r.Seen))
			})
		}
		nodes.Wait()
		if took := time.Since(begun); seen.Load() != 20 || reads.Load() != 20 || took < 9*time.Second || took > 15*time.Second {
			t.Errorf("%d audits with %d reads in %s", seen.Load(), reads.Load(), took)
		}
	})
}
