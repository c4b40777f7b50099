package file

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// oldCloud has a store with a former folder, beside a folder that the store does not name.
type oldCloud struct {
	*Store
	t                        *testing.T
	current, former, unnamed string
}

func newOldCloud(t *testing.T) oldCloud {
	c := oldCloud{nil, t, t.TempDir(), t.TempDir(), t.TempDir()}
	c.Store = open(t, Config{Folders: []Folder{{Path: c.current}}, Former: []string{c.former}})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (c oldCloud) write(folder, name string) backends.Locator {
	testkit.Must(c.t, os.WriteFile(filepath.Join(folder, name), []byte("data"), 0o600))
	return backends.NewLocator("file://" + folder + "/" + name).AsOwn()
}

func (c oldCloud) link(name, folder, target string) backends.Locator {
	testkit.Must(c.t, os.Symlink(filepath.Join(folder, target), filepath.Join(c.current, name)))
	return backends.NewLocator("file://" + c.current + "/" + name).AsOwn()
}

func (c oldCloud) expect(at backends.Locator, want error) {
	c.t.Helper()
	_, statErr := c.Stat(c.t.Context(), at)
	r, err := c.Open(c.t.Context(), at, "", 0, -1)
	if err == nil {
		defer r.Close()
		if data, _ := io.ReadAll(r); string(data) != "data" {
			c.t.Errorf("read %q", data)
		}
	}
	if !errors.Is(err, want) || !errors.Is(statErr, want) {
		c.t.Errorf("Open: %v, Stat: %v, want %v", err, statErr, want)
	}
}

func TestFormerFolderServesOnlyFilesOfTheirImages(t *testing.T) {
	c, id := newOldCloud(t), testkit.ID(t)
	at := c.write(c.former, id)
	for _, closed := range []backends.Locator{
		at.AsBorrowed(), backends.NewLocator(at.Reveal()), c.write(c.former, "notes"), c.write(c.unnamed, id),
	} {
		c.expect(closed, backends.ErrUnnamedPlace)
		if err := c.Delete(t.Context(), closed); err == nil || errors.Is(err, backends.ErrNotFound) {
			t.Error("deletion:", err)
		}
	}
	testkit.Must(t, c.List(t.Context(), func(string, backends.Locator) error { return errors.New("listed") }))
	c.expect(at, nil)
	testkit.Must(t, c.Delete(t.Context(), at))
	c.expect(at, backends.ErrNotFound)
}

func TestLinksLeadOnlyIntoNamedFolders(t *testing.T) {
	c := newOldCloud(t)
	c.write(c.former, "a")
	c.write(c.unnamed, "b")
	testkit.Must(t, os.Symlink(c.unnamed+"/b", c.former+"/b"))
	c.expect(c.link(testkit.ID(t), c.former, "a"), nil)
	c.expect(c.link(testkit.ID(t), "../"+filepath.Base(c.former), "a"), nil)
	c.expect(c.link("no-image", c.former, "a"), backends.ErrUnavailable)
	c.expect(c.link(testkit.ID(t), c.former, "unmounted"), backends.ErrUnavailable)
	loop := testkit.ID(t)
	c.expect(c.link(loop, c.current, loop), backends.ErrUnavailable)
	chain := c.link(testkit.ID(t), c.former, "b")
	c.expect(chain, backends.ErrUnnamedPlace)
	if missing, _ := c.NamePlace(t.Context(), chain); missing != c.unnamed {
		t.Errorf("the advice names %q", missing)
	}
}

func TestDeletionKeepsTargetsThatOthersMayUse(t *testing.T) {
	c := newOldCloud(t)
	alone, shared, other := testkit.ID(t), testkit.ID(t), testkit.ID(t)
	c.link(testkit.ID(t), c.former, shared)
	for _, x := range []struct {
		link, target string
		want         error
	}{
		{alone, alone, backends.ErrNotFound}, {shared, shared, nil}, {testkit.ID(t), other, nil},
	} {
		target, link := c.write(c.former, x.target), c.link(x.link, c.former, x.target)
		testkit.Must(t, c.Delete(t.Context(), link))
		c.expect(link, backends.ErrNotFound)
		c.expect(target, x.want)
	}
}
