//go:build servers

package adopt

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/osloconfig"
)

// printSettings prints the files in the order in which oslo.config reads them, and the values of four options.
const printSettings = `import sys
from oslo_config import cfg
c = cfg.ConfigOpts()
c.register_opt(cfg.MultiStrOpt('file'))
c.register_opts([cfg.StrOpt(o, deprecated_name='old_' + o) for o in 'abcd'], 'Fast_1')
c(sys.argv[1:], project='glance', prog='glance-api')
print(*c.file, *(c.Fast_1[o] for o in 'abcd'))`

// The arguments of Glance pass through the script for Kolla, which makes those of adopt from them.
func TestSourcesAreThoseOfOsloConfig(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/oslo_config/cfg.py")
	home, files := t.TempDir(), tree{}
	dir := filepath.Join(home, ".glance")
	for name := range strings.FieldsSeq(`glance.conf glance-api.conf secrets.conf glance-scrubber.conf more/b.conf
		more/a.conf more/.hidden.conf last/a.conf glance.conf.d/z.conf glance-api.conf.d/a.conf`) {
		files[name] = fmt.Sprintf("file = %[1]s\n[fast_1]\na = %[1]s\nb = $a\nc = %[1]s\nd = %[1]s", name)
	}
	files.write(t, dir)
	testkit.Must(t, os.Symlink("/bin/echo", filepath.Join(home, "glimpse")))
	environ := []string{
		"HOME=" + home, "OS_GLANCE_CONFIG_DIR=" + dir, "GLIMPSE_FILES_DIR=" + home, "GLIMPSE_DATA_DIR=" + t.TempDir(),
		"OS_FAST_1__A='x=$c'", "OS_FAST_1__OLD_C=ignored", "OS_Fast_1__D=ignored",
	}
	for _, options := range []string{
		"",
		"--config-file @glance-api.conf --config-file=@secrets.conf",
		"--config-file @secrets.conf --config-file @glance-api.conf",
		"--config-file=@glance-api.conf --config-dir @more --config-dir=@last",
		"--config-dir @more --config-dir @last --config-file @glance-api.conf",
		"--config-dir @more --config-file @secrets.conf --config-dir @last",
		"--config-dir @more",
	} {
		args := strings.Fields(strings.ReplaceAll(options, "@", dir+"/"))
		want := testenv.Run(t, environ, "/usr/bin/python3", append([]string{"-c", printSettings}, args...)...)
		out := testenv.Run(t, environ, "bash", append([]string{"../../../packages/kolla/glance-api"}, args...)...)
		out, _, _ = strings.Cut(out, "--output")
		var given, dirs, got []string
		for _, arg := range strings.Fields(out)[1:] {
			if folder, ok := strings.CutPrefix(arg, "--config-dir="); ok {
				dirs = append(dirs, folder)
			} else {
				given = append(given, arg)
			}
		}
		s, err := Read(given, dirs, environ)
		testkit.Must(t, err)
		for _, v := range s.GetAll("DEFAULT", "file") {
			got = append(got, v.Text)
		}
		for option := range strings.SplitSeq("abcd", "") {
			v, _ := s.Get("Fast_1", option, osloconfig.Name{Section: "Fast_1", Option: "old_" + option})
			got = append(got, v.Text)
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%q: got %s, want %s", options, got, want)
		}
	}
}
