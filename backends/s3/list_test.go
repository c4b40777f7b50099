package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"glimpse/backends"
)

// listPages lists a bucket with one key on each page. page returns the number of this key, or -1 for an empty page. The
// token of each page is new.
func listPages(t *testing.T, page func(n int) (key int, isLast bool)) (keys int, err error) {
	t.Helper()
	s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(r.FormValue("continuation-token"))
		key, isLast := page(n)
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%d</NextContinuationToken>", !isLast, n+1)
		if key >= 0 {
			fmt.Fprintf(w, "<Contents><Key>%08d-0000-4000-8000-000000000000</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	})
	err = s.List(t.Context(), func(string, backends.Locator) error { keys++; return nil })
	return keys, err
}

func TestListAcceptsAnyOrderAndEmptyPages(t *testing.T) {
	pages := []int{5, 3, -1, -1, 9, 1, 7, -1}
	keys, err := listPages(t, func(n int) (int, bool) { return pages[n], n == len(pages)-1 })
	if keys != 5 || err != nil {
		t.Errorf("%d keys, %v", keys, err)
	}
}

func TestEndlessListIsAnError(t *testing.T) {
	for name, key := range map[string]func(n int) int{
		"the same page":        func(int) int { return 1 },
		"a cycle after a time": func(n int) int { return min(n, 20+n%7) },
		"empty pages":          func(int) int { return -1 },
	} {
		if keys, err := listPages(t, func(n int) (int, bool) { return key(n), n == 2*maxPages }); !errors.Is(err, errEndlessList) || keys > 100 {
			t.Errorf("%s: %d keys, %v", name, keys, err)
		}
	}
}
