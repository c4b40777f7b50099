package adopt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// tree contains the section DEFAULT of each file.
type tree map[string]string

func (files tree) write(t *testing.T, dir string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte("[DEFAULT]\n"+text), 0o600))
	}
}

// convert converts the files. more is a variable, a key for --set, or "".
func (files tree) convert(t *testing.T, more string) *Result {
	t.Helper()
	dir := t.TempDir()
	files.write(t, dir)
	environ, sets := []string{"OS_GLANCE_CONFIG_DIR=" + dir}, []string{"registry.url=sqlite:///x"}
	if strings.HasPrefix(more, "OS_") {
		environ = append(environ, more)
	} else if more != "" {
		sets = append(sets, more)
	}
	s, err := Read(nil, nil, environ)
	testkit.Must(t, err)
	r, err := Convert(s, sets)
	testkit.Must(t, err)
	return r
}

// says returns the rows of a kind that are about an option.
func (r *Result) says(k Kind, option string) (text string) {
	for _, e := range r.Report.entries {
		if e.kind == k && strings.Contains(strings.Join(e.options, " "), option) {
			text += e.text
		}
	}
	return text
}

func TestNodeDeletesNoSoonerThanScrubber(t *testing.T) {
	const (
		on, minute, hour = "delayed_delete = true\n", "scrub_time = 60\n", "scrub_time = 3600\n"
		scrubber, site   = "glance-scrubber.conf", "glance-api.conf.d/site.conf"
		most, noDelay    = config.MaxScrubTime, -1
	)
	for name, c := range map[string]struct {
		files tree
		more  string
		want  time.Duration
	}{
		"file of the scrubber":   {tree{apiFile: on, scrubber: hour}, "", time.Hour},
		"folder of the scrubber": {tree{apiFile: on + minute, scrubber + ".d/a.conf": hour}, "", time.Hour},
		"longer in the API":      {tree{apiFile: on + hour, scrubber: minute}, "", time.Hour},
		"common file":            {tree{apiFile: on + minute, "glance.conf": hour}, "", time.Hour},
		"replaced in one file":   {tree{apiFile: on, scrubber: hour + minute}, "", time.Minute},
		"shorter variable":       {tree{apiFile: on + hour}, "OS_DEFAULT__SCRUB_TIME=1", time.Hour},
		"longer variable":        {tree{apiFile: on + minute}, "OS_DEFAULT__SCRUB_TIME=3600", time.Hour},
		"no time":                {tree{apiFile: on}, "", most},
		"empty time":             {tree{apiFile: on, scrubber: "scrub_time ="}, "", most},
		"zero":                   {tree{apiFile: on, scrubber: "scrub_time = 0"}, "", 0},
		"daemon":                 {tree{apiFile: on, scrubber: "daemon = true"}, "", 0},
		"doubtful daemon":        {tree{apiFile: on + "daemon = true", scrubber: "daemon = false"}, "", most},
		"broken file":            {tree{apiFile: on + minute, scrubber: "nonsense"}, "", most},
		"invalid time":           {tree{apiFile: on + minute, scrubber: "scrub_time = 14d"}, "", most},
		"too long":               {tree{apiFile: on, scrubber: "scrub_time = 999999999"}, "", most},
		"no delay":               {tree{apiFile: "", scrubber: on + "nonsense"}, "", noDelay},
		"doubtful delay":         {tree{apiFile: on + hour, site: "delayed_delete = false"}, "", time.Hour},
		"chosen time":            {tree{apiFile: on, scrubber: hour}, "api.scrub_time=1m", time.Minute},
		"chosen in a file":       {tree{apiFile: on + "[glimpse]\napi.scrub_time = 0s"}, "", 0},
		"chosen delay":           {tree{apiFile: ""}, "api.delayed_delete=true", most},
		"other key of Helm":      {tree{apiFile: on + hour}, `api={"image_tag_quota":3}`, time.Hour},
		"time of Helm":           {tree{apiFile: on}, `api={"scrub_time":"1m"}`, time.Minute},
		"delay of Helm":          {tree{apiFile: on}, `api={"delayed_delete":true}`, most},
		"no delay of Helm":       {tree{apiFile: on + hour}, `api={"delayed_delete":false}`, noDelay},
	} {
		r := c.files.convert(t, c.more)
		got, err := r.Config("glimpse.yaml")
		if !got.API.DelayedDelete {
			got.API.ScrubTime = noDelay
		}
		if err != nil || got.API.ScrubTime != c.want {
			t.Errorf("%s: deleted images stay for %s, want %s: %v", name, got.API.ScrubTime, c.want, err)
		}
		if action := r.says(Action, "scrub_time"); (action != "") != (c.want == most) {
			t.Errorf("%s: the action is %q", name, action)
		}
	}
	if _, err := (tree{apiFile: on + "scrub_time = 31622401"}).convert(t, "").Config("glimpse.yaml"); err == nil {
		t.Error("a node accepts more than MaxScrubTime, or the time was shortened")
	}
}

func TestValuesThatDependOnStartAreReported(t *testing.T) {
	r := tree{
		"glance.conf":              "image_member_quota = 1",
		"glance-image-import.conf": "image_location_quota = 2\nimage_property_quota = 2",
		apiFile:                    "image_tag_quota = 3\nimage_property_quota = 3\napi_limit_max = 3",
		apiFile + ".d/site.conf":   "image_tag_quota = 4\nlimit_param_default = 4",
	}.convert(t, "OS_DEFAULT__API_LIMIT_MAX=5")
	for option, want := range map[string][2]string{
		"image_member_quota": {"1", "glance.conf"}, "image_location_quota": {"2", "glance-image-import.conf"},
		"image_property_quota": {"3"}, "image_tag_quota": {"4", "site.conf"}, "limit_param_default": {"4"},
		"api_limit_max": {"5", "OS_DEFAULT__API_LIMIT_MAX"},
	} {
		value, text := r.value("api."+option), r.says(Check, option)
		if value != want[0] || !strings.Contains(text, want[1]) || want[1] == "" && text != "" {
			t.Errorf("%s is %s, and the report says %q", option, value, text)
		}
	}
}
