package imageapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Selection describes a list of images for people.
type Selection struct {
	Query url.Values // the filters of the service
	Names []string   // patterns for NamePattern; empty: any name
	Sort  string     // name; or size, created or updated, with the largest or newest first
	Limit uint       // 0: all
}

// serviceSortKeys lacks the name, whose order depends on the database of the service.
var serviceSortKeys = map[string]string{"size": "size", "created": "created_at", "updated": "updated_at"}

const (
	// maxFirstPage is the largest page that services allow by default.
	maxFirstPage = 1000
	pageGrowth   = 8
)

// ListSorted returns the selected images. total also counts those behind the limit. It is -1 if such images exist, and
// their number is unknown.
func (s *Session) ListSorted(ctx context.Context, c Selection) (list []Record, total int, err error) {
	list, isAll, err := s.listEnough(ctx, c)
	slices.SortFunc(list, func(a, b Record) int {
		return cmp.Or(c.compare(a, b), cmp.Compare(a.Text("id"), b.Text("id")))
	})
	if total = len(list); !isAll {
		total = -1
	}
	if c.Limit > 0 && c.Limit < uint(len(list)) {
		list = list[:c.Limit]
	}
	return list, total, err
}

// listEnough returns the selected images in any order. Unless isAll is true, it omits some of those behind the limit.
//
// The service sorts only first pages, because only the order of the ids stays the same while further pages arrive.
func (s *Session) listEnough(ctx context.Context, c Selection) (list []Record, isAll bool, err error) {
	key, n := serviceSortKeys[c.Sort], int(min(c.Limit, maxFirstPage))
	for size := n + 1; key != "" && n > 0 && size <= maxFirstPage; size *= pageGrowth {
		page, hasMore, err := s.listFirstPage(ctx, c.Query, key, size)
		if err != nil {
			return nil, false, err
		}
		if !slices.IsSortedFunc(page, c.compare) { // some databases put unknown sizes first
			break
		}
		// The service may order equal images in another way, so the page must reach beyond those at the limit.
		if list = c.selectByName(page); !hasMore || len(list) > n && c.compare(list[n-1], list[len(list)-1]) < 0 {
			return list, !hasMore, nil
		}
	}
	list, err = s.ListImages(ctx, c.Query)
	return c.selectByName(list), true, err
}

// listFirstPage returns at most n images with the highest values of sortKey. It returns none, and hasMore, if the
// answer is too large.
func (s *Session) listFirstPage(
	ctx context.Context, query url.Values, sortKey string, n int,
) (list []Record, hasMore bool, err error) {
	q := url.Values{"limit": {strconv.Itoa(n)}, "sort_key": {sortKey}, "sort_dir": {"desc"}}
	maps.Copy(q, query)
	a, err := s.fetch(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/images?" + q.Encode()}, http.StatusOK)
	var page struct {
		Images []Record
		Next   string
	}
	if err != nil || json.Unmarshal(a.body, &page) != nil { // ListImages explains other invalid answers
		return nil, true, err
	}
	return page.Images, page.Next != "", nil
}

func (c Selection) selectByName(all []Record) []Record {
	if len(c.Names) == 0 {
		return all
	}
	pattern := NamePattern(c.Names...)
	return slices.DeleteFunc(all, func(m Record) bool { return !pattern.MatchString(m.Text("name")) })
}

func (c Selection) compare(a, b Record) int {
	newestFirst := cmp.Compare(b.Text("created_at"), a.Text("created_at"))
	switch c.Sort {
	case "name":
		return cmp.Or(cmp.Compare(strings.ToLower(a.Text("name")), strings.ToLower(b.Text("name"))), newestFirst)
	case "size":
		return cmp.Compare(b.Size(), a.Size())
	case "updated":
		return cmp.Compare(b.Text("updated_at"), a.Text("updated_at"))
	}
	return newestFirst
}
