package swap

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// record returns a build whose id is its place in the order.
func record(id, status string, hidden bool, tags ...string) imageapi.Record {
	return imageapi.Record{"id": id, "name": "n", "status": status, "os_hidden": hidden, "tags": tags}
}

func TestOverlappingSwapsLeaveTheNewestBuild(t *testing.T) {
	b := Builds{record("1", "active", false), record("2", "active", false), record("3", "active", false)}
	if replaced, others := b.FindReplaced(Supersedes); fmt.Sprint(replaced.IDs(), others.IDs()) != "[1 2] [3]" {
		t.Error(replaced, others)
	}
}

func TestOnlyActiveBuildReplacesOthers(t *testing.T) {
	b := Builds{
		record("1", "queued", false), record("2", "active", false), record("3", "deactivated", false),
		record("4", "saving", false), record("5", "active", true),
	}
	if replaced, others := b.FindReplaced(Supersedes); fmt.Sprint(replaced.IDs(), others.IDs()) != "[1 3] [2 4]" {
		t.Error(replaced, others)
	}
}

func TestWithdrawnBuildsAreToldFromTheOthers(t *testing.T) {
	b := Builds{
		record("1", "deactivated", true), record("2", "active", true, WithdrawnTag), record("3", "active", true),
		record("4", "active", false, WithdrawnTag), record("5", "active", true), record("6", "active", true, UnfinishedTag),
		record("7", "queued", true),
	}
	if got := b.Withdrawn().IDs(); !slices.Equal(got, []string{"1", "2", "5"}) {
		t.Error(got)
	}
}

func TestSwapDuringReadWithdrawsNothing(t *testing.T) {
	answers := []Builds{
		{record("1", "active", false)},
		{record("2", "active", true, UnfinishedTag)}, // then a job shows 2, and hides 1
		{record("2", "active", false)},
		{record("1", "active", true)},
		{record("2", "active", false)},
	}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.MarshalWrite(w, map[string]any{"images": answers[0]})
		answers = answers[1:]
	}))
	defer service.Close()
	s, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: service.URL})
	testkit.Must(t, err)
	defer s.Close()
	b, err := Read(t.Context(), s, "n")
	if err != nil || !slices.Equal(b.IDs(), []string{"1", "2"}) || len(b.Withdrawn()) > 0 {
		t.Error(b, err)
	}
}
