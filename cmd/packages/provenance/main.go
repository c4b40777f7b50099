// Command provenance prints an in-toto statement that says from what a release was built, in the format of SLSA 1.0:
//
//	provenance VERSION COMMIT DIR BINARY...
//
// The statement names all files in DIR, and the modules in the binaries. Like all files of a release, it contains
// neither a time nor the name of a machine. The signature says who built the release.
package main

import (
	"cmp"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

// resource is a ResourceDescriptor of in-toto.
type resource struct {
	Name   string            `json:"name,omitempty"`
	URI    string            `json:"uri,omitempty"`
	Digest map[string]string `json:"digest,omitempty"`
}

type statement struct {
	Type          string     `json:"_type"`
	Subject       []resource `json:"subject"`
	PredicateType string     `json:"predicateType"`
	Predicate     struct {
		BuildDefinition struct {
			BuildType            string            `json:"buildType"`
			ExternalParameters   map[string]string `json:"externalParameters"`
			ResolvedDependencies []resource        `json:"resolvedDependencies"`
		} `json:"buildDefinition"`
		RunDetails struct {
			Builder struct {
				ID      string            `json:"id"`
				Version map[string]string `json:"version"`
			} `json:"builder"`
		} `json:"runDetails"`
	} `json:"predicate"`
}

func main() {
	if len(os.Args) < 5 {
		fmt.Fprintln(os.Stderr, "usage: provenance VERSION COMMIT DIR BINARY...")
		os.Exit(2)
	}
	s, err := describe(os.Args[1], os.Args[2], os.Args[3], os.Args[4:])
	if err == nil {
		e := json.NewEncoder(os.Stdout)
		e.SetIndent("", "  ")
		err = e.Encode(s)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "provenance:", err)
		os.Exit(1)
	}
}

func describe(version, commit, dir string, binaries []string) (s statement, err error) {
	s.Type, s.PredicateType = "https://in-toto.io/Statement/v1", "https://slsa.dev/provenance/v1"
	if s.Subject, err = hashFiles(dir); err != nil {
		return s, err
	}
	build := &s.Predicate.BuildDefinition
	build.BuildType = "urn:glimpse:make-release:v1"
	build.ExternalParameters = map[string]string{"version": version}
	source := resource{Name: "glimpse", URI: "urn:glimpse:source:" + commit}
	if commit != "unknown" {
		source.Digest = map[string]string{"gitCommit": commit}
	}
	build.ResolvedDependencies = []resource{source}
	builder := &s.Predicate.RunDetails.Builder
	builder.ID = "urn:glimpse:release-manager"
	modules := map[string]resource{}
	for _, binary := range binaries {
		info, err := buildinfo.ReadFile(binary)
		if err != nil {
			return s, err
		}
		builder.Version = map[string]string{"go": info.GoVersion}
		for _, m := range info.Deps {
			r, err := describeModule(m)
			if err != nil {
				return s, err
			}
			modules[r.URI] = r
		}
	}
	for _, r := range modules {
		build.ResolvedDependencies = append(build.ResolvedDependencies, r)
	}
	slices.SortFunc(build.ResolvedDependencies[1:], func(a, b resource) int { return cmp.Compare(a.URI, b.URI) })
	return s, nil
}

func hashFiles(dir string) (all []resource, err error) {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		in, err := os.Open(filepath.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		h := sha256.New()
		_, err = io.Copy(h, in)
		in.Close()
		if err != nil {
			return nil, err
		}
		all = append(all, resource{Name: f.Name(), Digest: map[string]string{"sha256": hex.EncodeToString(h.Sum(nil))}})
	}
	return all, err
}

// describeModule returns the package URL of a module, and the hash that go.sum has for it.
func describeModule(m *debug.Module) (resource, error) {
	m = cmp.Or(m.Replace, m)
	sum, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(m.Sum, "h1:"))
	if err != nil || len(sum) != sha256.Size {
		return resource{}, fmt.Errorf("%s %s has no hash", m.Path, m.Version)
	}
	return resource{URI: "pkg:golang/" + m.Path + "@" + m.Version, Digest: map[string]string{"dirHash": hex.EncodeToString(sum)}}, nil
}
