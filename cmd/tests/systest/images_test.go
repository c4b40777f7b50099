package systest

import (
	"io"
	"os"
	"testing"

	"glimpse/bench/testkit"
)

func stat(t *testing.T, file string) int64 {
	t.Helper()
	st, err := os.Stat(file)
	testkit.Must(t, err)
	return st.Size()
}

// random writes n bytes without chunks of zeros.
func random(t *testing.T, file string, n int64) {
	t.Helper()
	f, err := os.Create(file)
	testkit.Must(t, err)
	_, err = io.CopyN(f, testkit.Data(t), n)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
}

func rangeOf(a api, id string, off, n int64) []byte {
	a.t.Helper()
	resp := a.do("GET", "/v2/images/"+id+"/file", nil, "Range", rangeHeader(off, n))
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(a.t, err)
	if resp.StatusCode != 206 {
		a.t.Fatalf("%s %s", resp.Status, b)
	}
	return b
}
