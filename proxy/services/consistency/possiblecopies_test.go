package consistency

import (
	"context"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// actions returns the advice for all problems.
func (h *harness) actions() string {
	h.t.Helper()
	var all []string
	h.Found = func(p Problem) { all = append(all, p.Action) }
	_, err := h.Run(h.t.Context())
	testkit.Must(h.t, err)
	return strings.Join(all, "\n")
}

// markDamaged stores the result of an audit for the oldest location.
func (h *harness) markDamaged() {
	h.t.Helper()
	ctx := h.t.Context()
	testkit.Must(h.t, h.db.Audits.ScheduleAudits(ctx, time.Hour))
	due, err := h.db.Audits.DueAudits(ctx, "", 0, registry.LocationAudit{}, 1)
	testkit.Must(h.t, err)
	_, err = h.db.Audits.ClaimAudit(ctx, due[0], "token", time.Minute)
	testkit.Must(h.t, err)
	testkit.Must(h.t, h.db.Audits.FinishAudit(ctx, due[0].LocationID, "token", true))
}

// addLeftover writes an object that an ended upload of the image has certainly written.
func (h *harness) addLeftover(id string) backends.Locator {
	h.t.Helper()
	ctx := h.t.Context()
	up, err := h.db.Uploads.BeginCopy(ctx, id, "main", "n1")
	testkit.Must(h.t, err)
	at := backendtest.PutObject(h.t, h.store, id+"-"+token, []byte("x"), 1)
	testkit.Must(h.t, h.db.Uploads.SaveLocator(ctx, up.Token, secret.Text(at.Reveal())))
	testkit.Must(h.t, h.db.Uploads.AbortUpload(ctx, up.Token, true))
	return at
}

func TestUnusedObjectMayBeTheOnlyCopy(t *testing.T) {
	moveTo := func(url string) func(*harness, string, backends.Locator) {
		return func(h *harness, id string, at backends.Locator) {
			testkit.Must(t, h.store.Delete(t.Context(), at))
			l := image.Location{URL: secret.Text(strings.ReplaceAll(url, "ID", id)), Status: "active"}
			h.update(id, func(m *image.Image) { m.Locations = []image.Location{l} })
		}
	}
	damage := func(h *harness, _ string, _ backends.Locator) { h.markDamaged() }
	for name, c := range map[string]struct {
		fault func(*harness, string, backends.Locator)
		want  string
	}{
		"missing":            {moveTo("mem://m/ID"), ", and run glimpse db reattach"},
		"missing twin":       {moveTo("mem://former/ID-" + token), ", and run glimpse db reattach"},
		"damaged":            {damage, ", and run glimpse db reattach"},
		"store was removed":  {moveTo("file:///former/ID"), ": this node can't confirm"},
		"image has its data": {func(*harness, string, backends.Locator) {}, ""},
	} {
		h := newHarness(t)
		id, at, complete := h.upload("")
		complete()
		spare := h.addLeftover(id)
		c.fault(h, id, at)
		h.DeleteUnused = true
		got := h.actions()
		isKept := strings.Contains(got, "keep the object "+id+"-"+token+c.want) && !strings.Contains(got, "delete")
		if isKept != (c.want != "") {
			t.Errorf("%s: %s", name, got)
		}
		owners, err := h.db.Inventory.ObjectOwners(t.Context(), []string{id})
		testkit.Must(t, err)
		isHandedOver := false
		for _, up := range owners.Uploads {
			isHandedOver = isHandedOver || up.Pending && up.Locator.Reveal() == spare.Reveal()
		}
		if isHandedOver != (c.want == "") {
			t.Errorf("%s: the reaper has got the object: %t", name, isHandedOver)
		}
	}
}

// The store has the damaged object, and this node can't see the second location. So the unused object may be the only
// correct copy.
func TestDamagedLocationConfirmsNoData(t *testing.T) {
	h := newHarness(t)
	id, _, complete := h.upload("")
	complete()
	h.addLeftover(id)
	h.markDamaged()
	h.update(id, func(m *image.Image) {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text("file:///former/" + id), Status: "active"})
	})
	h.DeleteUnused = true
	if got := h.actions(); !strings.Contains(got, "keep the object "+id+"-"+token+": this node can't confirm") {
		t.Errorf("the advice is: %s", got)
	}
}

func TestDamagedImageIsGivenUpOnlyWithoutHope(t *testing.T) {
	h := newHarness(t)
	id, _, complete := h.upload("")
	complete()
	h.markDamaged()
	isNew := false
	h.HasNewRecord = func(context.Context, registry.ImageLocation) (bool, error) { return isNew, nil }
	if got := h.actions(); !strings.Contains(got, "delete the image") {
		t.Errorf("without hope: %s", got)
	}
	isNew = true
	if got := h.actions(); !strings.HasPrefix(got, "glimpse store verify main") {
		t.Errorf("with a new record: %s", got)
	}
	isNew = false
	second := backendtest.PutObject(t, h.store, id+"-"+token, []byte("x"), 1)
	h.update(id, func(m *image.Image) {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text(second.Reveal()), Status: "active"})
	})
	if got := h.actions(); !strings.HasSuffix(got, "from another copy of the image") {
		t.Errorf("with another copy: %s", got)
	}
}
