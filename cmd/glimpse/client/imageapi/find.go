package imageapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/image"
)

// NamePattern matches the names that match one of the patterns, in which * stands for any text and ? for any character.
func NamePattern(patterns ...string) *regexp.Regexp {
	var all []string
	for _, p := range patterns {
		all = append(all, strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(strings.ToValidUTF8(p, "\ufffd"))))
	}
	return regexp.MustCompile("(?s)^(?:" + strings.Join(all, "|") + ")$")
}

// Candidate is an image that has a name which a user gave.
type Candidate struct {
	ID, Name, Status, Owner, Created string
	Hidden                           bool
}

// maxCandidateLines limits the images in an error.
const maxCandidateLines = 20

// Choose returns the id of the image that a name means. Hidden images count only if no visible one has the name. MySQL
// also finds names that differ in case, accents and spaces at the end. Those count only if no name is exactly the same.
func Choose(name string, all []Candidate) (id string, err error) {
	all = prefer(all, func(c Candidate) bool { return !c.Hidden })
	all = prefer(all, func(c Candidate) bool { return c.Name == name })
	switch len(all) {
	case 0:
		return "", Errorf(NotFound, "no image has the id or name %q", name)
	case 1:
		return all[0].ID, nil
	}
	return "", Errorf(Usage, "several images have the name %q; use the id:%s", name, describeCandidates(all))
}

// prefer returns the better candidates, or all if none is better.
func prefer(all []Candidate, isBetter func(Candidate) bool) []Candidate {
	if !slices.ContainsFunc(all, isBetter) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool { return !isBetter(c) })
}

// describeCandidates begins a line for each image, the newest first.
func describeCandidates(all []Candidate) string {
	all = slices.SortedFunc(slices.Values(all), func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(b.Created, a.Created), cmp.Compare(a.ID, b.ID))
	})
	var b strings.Builder
	for _, c := range all[:min(len(all), maxCandidateLines)] {
		line := fmt.Sprintf("%s  %s, created %s", c.ID, c.Status, c.Created)
		if c.Owner != "" {
			line += ", project " + c.Owner
		}
		b.WriteString("\n  " + strings.ReplaceAll(line, "\n", " "))
	}
	if more := len(all) - maxCandidateLines; more > 0 {
		fmt.Fprintf(&b, "\n  and %d more", more)
	}
	return b.String()
}

// FindImage returns the image with this id, or else the image with this name; see Choose.
func (s *Session) FindImage(ctx context.Context, what string) (m Image, err error) {
	r, err := s.FindRecord(ctx, what)
	if err != nil {
		return m, err
	}
	b, _ := json.Marshal(r) // the record comes from JSON
	if err := json.Unmarshal(b, &m); err != nil {
		return m, &Error{Code: Unreachable, Msg: "the service sends an invalid image; check the endpoint", Err: err}
	}
	return m, nil
}

// FindRecord is like FindImage, and returns all attributes.
func (s *Session) FindRecord(ctx context.Context, what string) (Record, error) {
	if image.IsID(what) {
		if m, err := s.ShowRecord(ctx, what); CodeOf(err) != NotFound {
			return m, err
		}
	}
	//mutate:replace cmd/glimpse/commands.TestNameNeverSelectsAnOfferOfAnotherProject url.Values{} => url.Values{"visibility": {"all"}}
	list, err := s.listByName(ctx, what, url.Values{})
	if err == nil && len(list) == 0 {
		list, err = s.listByName(ctx, what, url.Values{"os_hidden": {"true"}})
	}
	if err != nil {
		return nil, err
	}
	m, err := chooseRecord(what, list)
	if CodeOf(err) == NotFound {
		return nil, s.mentionOffers(ctx, what, err)
	}
	return m, err
}

// mentionOffers adds community images and shares that were not accepted to the error for an unknown name. A name never
// selects them, because every project can offer an image with any name.
func (s *Session) mentionOffers(ctx context.Context, name string, notFound error) error {
	offers, err := s.listByName(ctx, name, url.Values{"visibility": {"all"}, "member_status": {"all"}})
	if err != nil || len(offers) == 0 {
		return notFound
	}
	lines := describeCandidates(asCandidates(offers))
	return fmt.Errorf("%w, except images that other projects offer; if you trust one, use its id:%s", notFound, lines)
}

// FindForDeletion is stricter than FindRecord, because a deletion is final. An id never counts as a name, and a name
// must be exactly the same. A hidden image needs its id.
func (s *Session) FindForDeletion(ctx context.Context, what string) (Record, error) {
	//mutate:false cmd/glimpse/commands.TestDeleteNeedsAnExactName
	if image.IsID(what) {
		return s.ShowRecord(ctx, what)
	}
	listExact := func(query url.Values) ([]Record, error) {
		list, err := s.listByName(ctx, what, query)
		return slices.DeleteFunc(list, func(m Record) bool { return m.Text("name") != what }), err
	}
	visible, err := listExact(url.Values{})
	if err != nil {
		return nil, err
	}
	if len(visible) == 0 {
		hidden, err := listExact(url.Values{"os_hidden": {"true"}})
		if err != nil {
			return nil, err
		}
		if len(hidden) > 0 {
			//mutate:replace cmd/glimpse/commands.TestImagesAreListedShownAndDeleted return nil, Errorf => visible, _ = hidden, Errorf
			return nil, Errorf(Usage, "only hidden images have the name %q; to delete one, use its id:%s",
				what, describeCandidates(asCandidates(hidden)))
		}
	}
	return chooseRecord(what, visible)
}

// chooseRecord is Choose for records.
func chooseRecord(name string, list []Record) (Record, error) {
	id, err := Choose(name, asCandidates(list))
	if err != nil {
		return nil, err
	}
	return list[slices.IndexFunc(list, func(m Record) bool { return m.Text("id") == id })], nil
}

func (s *Session) listByName(ctx context.Context, name string, query url.Values) ([]Record, error) {
	if name == "" { // for example an unset variable in a script
		return nil, nil
	}
	query.Set("name", NameFilter(name))
	return s.ListImages(ctx, query)
}

func asCandidates(list []Record) (all []Candidate) {
	for _, m := range list {
		all = append(all, Candidate{
			ID: m.Text("id"), Name: m.Text("name"), Status: m.Text("status"), Owner: m.Text("owner"),
			Created: m.Text("created_at"), Hidden: m["os_hidden"] == true,
		})
	}
	return all
}
