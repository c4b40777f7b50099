package caching

import (
	"slices"
	"testing"

	"glimpse/registry/image"
)

func TestMatchingRulesSelectZones(t *testing.T) {
	rules := []Rule{
		{image.Rule{Tag: "golden"}, []string{"west", "east"}},
		{image.Rule{Visibility: "public"}, nil},
		{image.Rule{Name: "*"}, []string{"west"}},
		{image.Rule{Tag: "old"}, []string{"north"}},
	}
	name := "n"
	m := image.Image{Name: &name, Tags: []string{"golden"}, Visibility: image.Private}
	if got := WarmZones(rules, m); !slices.Equal(got, []string{"east", "west"}) {
		t.Errorf("a private image: %q", got)
	}
	m.Visibility = image.Public
	if got := WarmZones(rules, m); !slices.Equal(got, []string{"", "east", "west"}) {
		t.Errorf("a public image: %q", got)
	}
}
