//go:build servers

package adopt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/osloconfig"
)

// debianConfig is the configuration of the Debian package. It contains all options as comments.
const debianConfig = "/etc/glance/glance-api.conf"

// osloOption is an option of Glance, and its value according to oslo.config.
type osloOption struct {
	Section, Option string
	Former          [][2]string
	Multi, Set      bool
	HasDefault      bool // it is not empty, 0 or false
	Value           any
}

func (o osloOption) formerNames() (names []osloconfig.Name) {
	for _, f := range o.Former {
		names = append(names, osloconfig.Name{Section: f[0], Option: f[1]})
	}
	return names
}

// fileSets are the files that oslo.config and package osloconfig read.
var fileSets = sync.OnceValue(func() (sets [][]string) {
	samples, _ := filepath.Glob("testdata/*.conf")
	for _, file := range samples {
		sets = append(sets, []string{file})
	}
	sets = append(sets, samples, []string{samples[len(samples)-1], samples[0]})
	if _, err := os.Stat(debianConfig); err == nil {
		sets = append(sets, []string{debianConfig})
	}
	return sets
})

// osloOptions runs oslo.config once for all tests.
var osloOptions = sync.OnceValues(func() (results [][]osloOption, err error) {
	in, err := json.Marshal(fileSets())
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("/usr/bin/python3", "testdata/oslo_values.py")
	var errs bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &errs
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, errs.String())
	}
	return results, json.Unmarshal(out, &results)
})

func readWithOslo(t *testing.T) [][]osloOption {
	t.Helper()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance/opts.py")
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/oslo_config/cfg.py")
	results, err := osloOptions()
	testkit.Must(t, err)
	return results
}

// find returns the value with the type that oslo.config uses.
func (o osloOption) find(s *osloconfig.Settings) (value any, ok bool, err error) {
	if o.Multi {
		list := []any{}
		for _, v := range s.GetAll(o.Section, o.Option, o.formerNames()...) {
			list = append(list, v.Text)
		}
		return list, len(list) > 0, nil
	}
	v, ok := s.Get(o.Section, o.Option, o.formerNames()...)
	switch o.Value.(type) {
	case bool:
		value, err = v.Bool()
	case float64:
		var n int64
		n, err = v.Int()
		value = float64(n)
	case []any:
		list := []any{}
		for _, e := range v.List() {
			list = append(list, e)
		}
		value = list
	case map[string]any:
		var pairs []osloconfig.Pair
		pairs, err = v.Pairs()
		m := map[string]any{}
		for _, p := range pairs {
			m[p.Key] = p.Value
		}
		value = m
	default:
		value = v.Text
	}
	return value, ok, err
}

// All values in all samples equal those of the library that Glance uses.
func TestValuesEqualThoseOfOsloConfig(t *testing.T) {
	compared := 0
	for i, options := range readWithOslo(t) {
		s, err := osloconfig.Read(fileSets()[i], nil)
		testkit.Must(t, err)
		for _, o := range options {
			got, ok, err := o.find(s)
			if ok != o.Set {
				t.Errorf("%v: [%s] %s: found: %v, in oslo.config: %v", fileSets()[i], o.Section, o.Option, ok, o.Set)
			}
			if !ok || !o.Set {
				continue
			}
			compared++
			if a, b := fmt.Sprint(got), fmt.Sprint(o.Value); a != b || err != nil {
				t.Errorf("%v: [%s] %s: %s, %v; oslo.config returns %s", fileSets()[i], o.Section, o.Option, a, err, b)
			}
		}
	}
	if compared < 200 {
		t.Errorf("only %d values were compared", compared)
	}
}

// The converter knows all options of the installed Glance, and their former names.
func TestEveryOptionOfGlanceIsKnown(t *testing.T) {
	sections := map[string][]string{}
	for _, o := range readWithOslo(t)[0] {
		if o.Section == "login" { // only a sample has this section
			continue
		}
		for _, n := range append(o.formerNames(), osloconfig.Name{Section: o.Section, Option: o.Option}) {
			if n.Option != "" && !slices.Contains(sections[n.Section], n.Option) {
				sections[n.Section] = append(sections[n.Section], n.Option)
			}
		}
	}
	var text strings.Builder
	for section, options := range sections {
		fmt.Fprintf(&text, "[%s]\n%s = 1\n", section, strings.Join(options, " = 1\n"))
	}
	r, _ := convert(t, text.String())
	for _, e := range r.Report.entries {
		if strings.Contains(e.text, "neither Glance nor") {
			t.Errorf("[%s] %v are unknown", e.section, e.options)
		}
	}
}

// In oslo.config, an empty value does not select the default.
func TestNoEmptyValueSilentlyBecomesADefault(t *testing.T) {
	_, plain := convert(t, login)
	for _, o := range readWithOslo(t)[0] {
		isOfStore := isStoreOption(o.Option)    // an empty number of a store does select the default
		isUnused := o.Option == "transport_url" // this Glance sends no notifications
		if !o.HasDefault || o.Multi || isOfStore || isUnused {
			continue
		}
		r, _ := convert(t, fmt.Sprintf("%s[%s]\n%s =\n", login, o.Section, o.Option))
		text, err := r.YAML()
		testkit.Must(t, err)
		isReported := slices.ContainsFunc(r.Report.entries, func(e *entry) bool { return slices.Contains(e.options, o.Option) })
		if !isReported && bytes.Count(text, []byte("\n")) == strings.Count(plain, "\n") {
			t.Errorf("[%s] %s", o.Section, o.Option)
		}
	}
}
