package adopt

import (
	"strings"
	"testing"
)

func TestTimeoutOfFolderIsConverted(t *testing.T) {
	for value, want := range map[string]struct{ timeout, report string }{
		"45":    {timeout: "45s"},
		"86400": {timeout: "3600s"},
		"0":     {report: "stores.nfs.timeout"},
		"soon":  {report: "not a number of seconds"},
	} {
		r, _ := convert(t, "[DEFAULT]\nenabled_backends = nfs:file\n[nfs]\nfilesystem_store_timeout = "+value)
		if got := r.value("stores.nfs.timeout"); got != want.timeout || !strings.Contains(printed(r), want.report) {
			t.Errorf("%s becomes %q:\n%s", value, got, printed(r))
		}
	}
}
