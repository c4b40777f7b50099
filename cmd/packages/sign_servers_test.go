//go:build servers

package packages

import (
	"os/exec"
	"testing"

	"glimpse/bench/testenv"
)

// The commands for verification are those of docs/installing.md.
func TestSignaturesCoverChecksumsAndProvenance(t *testing.T) {
	testenv.Need(t, "ssh-keygen")
	script := `set -e
sign=$PWD/sign; cd "$1"; mkdir release
echo a >release/glimpse_1_linux_amd64; echo '{}' >release/provenance.json
(cd release; sha256sum -- * >../sums; mv ../sums SHA256SUMS)
ssh-keygen -q -t ed25519 -N '' -f key
"$sign" release key
"$sign" release key # replaces the signatures
cd release
for file in SHA256SUMS provenance.json; do
	verify() { ssh-keygen -Y verify -f allowed_signers -I glimpse -n file -s $file.sig <$file; }
	verify
	echo >>$file
	! verify
done
! "$sign" . ../key # the checksums are wrong`
	if out, err := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", t.TempDir()).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
