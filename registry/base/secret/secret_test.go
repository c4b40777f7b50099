package secret

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestTextIsHidden(t *testing.T) {
	s := Text("hidden")
	b, err := json.Marshal([]Text{s})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%v %+v %#v %s %q %s", s, s, s, s, s, b); got != `*** *** *** *** "***" ["***"]` {
		t.Errorf("got %s", got)
	}
	if s.Reveal() != "hidden" {
		t.Error("Reveal does not return the text")
	}
}
