package swap

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"
	"uuid"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

// Compare orders builds from the oldest to the newest. Creation times have whole seconds, so the id decides a tie.
func Compare(a, b imageapi.Record) int {
	return cmp.Or(cmp.Compare(a.Text("created_at"), b.Text("created_at")), cmp.Compare(a.Text("id"), b.Text("id")))
}

// Supersedes is the rule of HideReplaced by which the newest active build wins.
func Supersedes(by, old imageapi.Record) bool {
	//mutate:replace TestOverlappingSwapsLeaveTheNewestBuild Compare(by, old) > 0 => Compare(by, old) != 0
	return Compare(by, old) > 0 || old.Text("status") == "deactivated"
}

// NewIDAfter returns a random id that wins a tie with m, which saves the wait of AwaitLaterSecond. ok is false if few
// such ids are left; the result is then any id.
func NewIDAfter(m imageapi.Record) (id string, ok bool) {
	if m == nil || m.Text("id") >= "f" {
		return uuid.New().String(), m == nil
	}
	var later []string
	for len(later) < 16 { // the lowest one leaves room for further builds
		if id := uuid.New().String(); id > m.Text("id") {
			later = append(later, id)
		}
	}
	return slices.Min(later), true
}

const (
	clockInterval = 100 * time.Millisecond
	maxClockWait  = 5 * time.Second // the clocks of a service's machines may differ
)

// AwaitLaterSecond waits until a new image would get a later creation time than m.
func AwaitLaterSecond(ctx context.Context, s *imageapi.Session, m imageapi.Record) error {
	created, _ := time.Parse(time.RFC3339, m.Text("created_at"))
	for waited := time.Duration(0); waited < maxClockWait && !created.IsZero(); waited += clockInterval {
		now, err := s.ReadClock(ctx, m.Text("id"))
		if err != nil || now.IsZero() {
			return pause.For(ctx, time.Second)
		}
		if now.After(created) {
			break
		}
		if err := pause.For(ctx, clockInterval); err != nil {
			return err
		}
	}
	return nil
}

// Show makes a build visible. The same request applies the changes, and removes the marks from the tags.
func Show(ctx context.Context, s *imageapi.Session, m, changes imageapi.Record) error {
	if !HasData(m) {
		return imageapi.Errorf(imageapi.Failed, "image %s is %s, so it stays hidden", m.Text("id"), m.Text("status"))
	}
	all := imageapi.Record{}
	maps.Copy(all, changes)
	all["os_hidden"] = false
	return update(ctx, s, m, all)
}

// Unmark removes the marks from the tags of a build.
func Unmark(ctx context.Context, s *imageapi.Session, m imageapi.Record) error {
	return update(ctx, s, m, imageapi.Record{})
}

// update applies changes, and removes the marks.
func update(ctx context.Context, s *imageapi.Session, m, changes imageapi.Record) error {
	tags := Tags(m)
	if changes["tags"] != nil {
		tags = Tags(changes)
	}
	if slices.ContainsFunc(tags, IsMark) {
		changes["tags"] = slices.DeleteFunc(tags, IsMark)
	}
	if len(changes) == 0 {
		return nil
	}
	return imageapi.Retry(ctx, func() error { return s.UpdateImage(ctx, m, changes) })
}

// HideReplaced hides each visible build that an active, visible build replaces. The rule replaces must have no cycles.
// The function returns the builds that it has hidden, also with an error, and those that stay visible.
func HideReplaced(
	ctx context.Context, s *imageapi.Session, name, owner string, replaces func(by, old imageapi.Record) bool,
) (hidden, visible []imageapi.Record, err error) {
	all, err := list(ctx, s, name, false)
	if err != nil {
		return nil, nil, err
	}
	replaced, visible := all.OwnedBy(owner).FindReplaced(replaces)
	for _, m := range replaced {
		err := update(ctx, s, m, imageapi.Record{"os_hidden": true})
		if err == nil {
			hidden = append(hidden, m)
		} else if imageapi.CodeOf(err) != imageapi.NotFound {
			return hidden, visible, fmt.Errorf("can't hide the image %s: %w", m.Text("id"), err)
		}
	}
	return hidden, visible, nil
}

// list returns the hidden or the visible images of all projects with exactly this name.
func list(ctx context.Context, s *imageapi.Session, name string, hidden bool) (b Builds, err error) {
	query := url.Values{"name": {imageapi.NameFilter(name)}, "visibility": {"all"}, "os_hidden": {fmt.Sprint(hidden)}}
	err = imageapi.Retry(ctx, func() (err error) { b, err = s.ListImages(ctx, query); return err })
	slices.SortFunc(b, Compare)
	return b.Select(func(m imageapi.Record) bool { return m.Text("name") == name && IsHidden(m) == hidden }), err
}
