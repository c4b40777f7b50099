//go:build servers

package adopt

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// countFilters lets PasteDeploy build the application of each file. It prints how often the token filter was built.
const countFilters = `
import sys, glance.api.v2.router, keystonemiddleware.auth_token, glance.common.config
from paste import deploy
glance.common.config.parse_args([], default_config_files=[])
glance.api.v2.router.API.factory = lambda conf: None
for conf in sys.argv[1:]:
    built = []
    keystonemiddleware.auth_token.filter_factory = lambda *args: built.append(1) or (lambda app: app)
    deploy.loadapp("config:" + conf.replace(".conf", "-paste.ini"), name="glance-api")
    print(len(built), end="")
`

func TestPasteDeployReadsTheSameForms(t *testing.T) {
	testenv.NeedFile(t, debianConfig)
	args := []string{"-c", countFilters}
	for _, form := range pasteForms {
		args = append(args, writePaste(t, "", form, "#cors", "#request_id",
			"FACTORY", "keystonemiddleware.auth_token:filter_factory", "EGG", "keystonemiddleware#auth_token"))
	}
	if got := testenv.Run(t, nil, "/usr/bin/python3", args...); got != strings.Repeat("1", len(pasteForms)) {
		t.Error(got)
	}
}

func TestPasteFileOfDebianNeedsNoAction(t *testing.T) {
	const file = "/etc/glance/glance-api-paste.ini"
	testenv.NeedFile(t, file)
	paste, err := os.ReadFile(file)
	testkit.Must(t, err)
	const flavor = "[paste_deploy]\nflavor = keystone+cachemanagement\n"
	r := convertBeside(t, flavor+login, "glance-api-paste.ini", string(paste))
	if r.value("auth.mode") != "keystone" || r.Report.Count(Action) > 0 {
		t.Error(printed(r))
	}
}
