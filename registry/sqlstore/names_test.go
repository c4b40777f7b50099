package sqlstore

import (
	"errors"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// beginNamedCopy begins a copy with a private locator, and returns the public name for it.
func beginNamedCopy(t *testing.T, r registry.Registry, imageID, store string) (registry.Upload, registry.PublicName) {
	t.Helper()
	up, err := r.BeginCopy(t.Context(), imageID, store, "n1")
	testkit.Must(t, err)
	public := "swift+config://ref1/glance/" + imageID
	testkit.Must(t, r.SaveLocator(t.Context(), up.Token, secret.Text(public+"."+up.Token)))
	return up, registry.PublicName{URL: secret.Text(public), Identity: up.Token}
}

func checkNameInUse(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, registry.ErrNameInUse) {
		t.Errorf("got %v, want a name in use", err)
	}
}

var nameTests = testGroup{
	"the first claim wins, and becomes the locator": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///claimed")
		one, name := beginNamedCopy(t, r, m.ID, "swift")
		two, second := beginNamedCopy(t, r, m.ID, "swift")
		testkit.Must(t, errors.Join(r.ReserveName(t.Context(), one.Token, name), r.ReserveName(t.Context(), two.Token, second)))
		for range 2 {
			testkit.Must(t, r.ClaimName(t.Context(), one.Token, name))
		}
		checkNameInUse(t, r.ClaimName(t.Context(), two.Token, second))
		if up, got, err := r.LoadUpload(t.Context(), one.Token); err != nil || got != name || up.Locator == name.URL {
			t.Errorf("before the end: %v, %v", got, err)
		}
		_, err := r.CompleteCopy(t.Context(), one.Token, "", addLocation(string(name.URL)))
		testkit.Must(t, err)
		if up, got, err := r.LoadUpload(t.Context(), one.Token); err != nil || got.URL != "" || up.Locator != name.URL {
			t.Errorf("after the end: %v, %v", got, err)
		}
		checkNameInUse(t, r.ClaimName(t.Context(), two.Token, second))
	},
	"an upload to another store with the same URLs is refused at its start": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///rivals")
		one, name := beginNamedCopy(t, r, m.ID, "east")
		two, second := beginNamedCopy(t, r, m.ID, "west")
		testkit.Must(t, r.ReserveName(t.Context(), one.Token, name))
		checkNameInUse(t, r.ReserveName(t.Context(), two.Token, second))
	},
	"a name stays blocked after the cleanup of its claim": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///resting")
		one, name := beginNamedCopy(t, r, m.ID, "swift")
		testkit.Must(t, errors.Join(r.ClaimName(t.Context(), one.Token, name), r.AbortUpload(t.Context(), one.Token, false)))
		checkKind(t, r.ClaimName(t.Context(), one.Token, name), image.Gone)
		reap(t, r, one.Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), one.Token, true))
		checkToClean(t, r, one.Token, false)
		two, second := beginNamedCopy(t, r, m.ID, "swift")
		checkNameInUse(t, r.ReserveName(t.Context(), two.Token, second))
	},
}
