package main

import (
	_ "embed"
	"fmt"
	"runtime/debug"
	"strings"
	"time"
)

// release is the number of the next release, or of the release that this source is.
//
//go:embed version.txt
var release string

// version names this build. The Makefile and the packages set it; otherwise it comes from Go's data in the binary.
var version string

func init() {
	if version == "" {
		b, _ := debug.ReadBuildInfo()
		version = describeBuild(strings.TrimSpace(release), b)
	}
}

// describeBuild returns the same version as cmd/packages/source.
func describeBuild(release string, b *debug.BuildInfo) string {
	if b == nil || b.Main.Version == "v"+release { // the tag of the release
		return release
	}
	values := map[string]string{}
	for _, s := range b.Settings {
		values[s.Key] = s.Value
	}
	at, err := time.Parse(time.RFC3339, values["vcs.time"])
	if revision := values["vcs.revision"]; err == nil && len(revision) >= 8 {
		release += fmt.Sprintf("~%s.g%s", at.UTC().Format("20060102150405"), revision[:8])
	}
	if values["vcs.modified"] == "true" {
		release += ".changed"
	}
	return release
}
