//go:build servers

package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

func TestOtherUserCannotReloadNode(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "python3")
	if os.Geteuid() != 0 {
		t.Skip("only root can change its user")
	}
	n := testenv.Glimpse(t)
	const call = `import os, socket, sys
os.setuid(int(sys.argv[2]))
s = socket.socket(socket.AF_UNIX)
s.connect("\0glimpse-reload-" + sys.argv[1])
try:
    s.sendall(b'""\n')
    print(s.recv(1000))
except ConnectionError:
    pass`
	for uid, isServed := range map[string]bool{"0": true, "65534": false} {
		answer := testenv.Run(t, nil, "python3", "-c", call, fmt.Sprint(n.PID()), uid)
		if strings.Contains(answer, "warnings") != isServed {
			t.Errorf("user %s gets %q", uid, answer)
		}
	}
}
