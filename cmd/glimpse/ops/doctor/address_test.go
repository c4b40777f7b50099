package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"glimpse/cluster/membership"
)

func TestFloatingAddressIsFindingAndGuessIsNote(t *testing.T) {
	announced, other := netip.MustParseAddrPort("[fd00::10]:7946"), netip.MustParseAddr("fd00::1")
	var floating, guessed Report
	judgeAddress(announced, membership.AddressDoubts{Lasting: other}, &floating)
	if f := floating.Findings; len(f) != 1 || !strings.Contains(f[0].Remedy, `"[fd00::1]:7946"`) {
		t.Errorf("floating: %+v", floating)
	}
	judgeAddress(announced, membership.AddressDoubts{Rivals: []netip.Addr{other}}, &guessed)
	if len(guessed.Findings) > 0 || len(guessed.Notes) != 1 || !strings.Contains(guessed.Notes[0].Text, "announces fd00::10,") {
		t.Errorf("guessed: %+v", guessed)
	}
}
