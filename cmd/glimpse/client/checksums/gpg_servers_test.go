//go:build servers

package checksums

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestFilesOfGnuPG(t *testing.T) {
	testenv.Need(t, "gpg", "gpg-agent", "gpgconf")
	home, err := os.MkdirTemp("", "gpg") // the path of the agent's socket must be short
	testkit.Must(t, err)
	defer os.RemoveAll(home)
	t.Chdir(writeFiles(t, map[string]string{"list": listOf("a.img b.img")}))
	testenv.RunShell(t, ".", `
		export GNUPGHOME=`+home+`
		trap 'gpgconf --kill gpg-agent' EXIT
		gpg() { command gpg --batch --quiet --passphrase '' --pinentry-mode loopback "$@"; }
		tomorrow="--faked-system-time $(($(date +%s) + 86400))"
		gpg --quick-gen-key one@example.org ed25519 sign never
		cp $GNUPGHOME/openpgp-revocs.d/*.rev one.rev
		gpg --quick-gen-key two@example.org ed25519 sign never
		gpg $tomorrow --quick-gen-key new@example.org ed25519 sign never
		for who in one two new; do gpg --export $who@ >$who; done
		sign() { gpg -u one@ "$@" list; }
		sign -o signed --sign
		sign -o armored --sign --armor
		sign -o text --sign --textmode
		sign -o bzip2 --sign --compress-algo bzip2
		sign -o plain --sign -z 0
		sign -o both --sign -u two@
		sign -o ahead --clearsign $tomorrow
		gpg -u new@ -o by-new --clearsign $tomorrow list
		sign -o list.gpg --sign
		sign -o detached --detach-sign
		sed s/a1a1/b2b2/ plain >changed
		cat one one.rev >appended
		sed 's/^:-/-/' one.rev | gpg --import
		gpg --export --armor >imported`)
	for _, c := range []struct{ lists, keyrings, wantError, wantWarning string }{
		{"signed armored text bzip2 plain both list", "two one", "", ""},
		{"signed armored text bzip2 plain", "", "", ""},
		{"signed", "two", "does not contain", ""},
		{"changed", "one", "is wrong", ""},
		{"detached", "", "names a signature", ""},
		{"ahead by-new", "one new", "", "the clock of this machine"},
		{"signed ahead", "one one.rev", "is revoked", ""},
		{"signed", "appended", "is revoked", ""},
		{"signed", "one imported", "is revoked", ""},
		{"both", "imported", "", ""},
	} {
		for list := range strings.FieldsSeq(c.lists) {
			expect(t, list+" with "+c.keyrings, Query{List: list, Keyrings: strings.Fields(c.keyrings), Path: "a.img"}, c.wantError, c.wantWarning)
		}
	}
}
