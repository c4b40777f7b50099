package api

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/registry/image"
)

func FuzzListQuery(f *testing.F) {
	for _, s := range []string{
		"limit=5&marker=x", "sort=name:asc,size", "sort_key=name&sort_dir=asc", "name=in:a,%22b,c%22", "created_at=gte:2020-01-01T00:00:00Z", "size_min=1&size_max=2", "tag=a&tag=b", "visibility=all&member_status=all",
		"protected=true&os_hidden=false", "os_distro=x", "name=%00", "limit=-0", "updated_at=2020-01-01T00:00:00%2B02:00",
		"limit=1;name=5%x", "name=%ff", "=&+", "sort_dir=asc&status=failure&type=import",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		v := image.ParseQuery(raw)
		if strict, err := url.ParseQuery(raw); err == nil && !reflect.DeepEqual(v, strict) {
			t.Errorf("%q gives %q, but package url reads %q", raw, v, strict)
		}
		if link := pageLink("", v); !reflect.DeepEqual(image.ParseQuery(strings.TrimPrefix(link, "?")), v) {
			t.Errorf("%q has the link %q with other parameters", raw, link)
		}
		if q, err := parseTaskQuery(v, 25, 1000); err == nil && (q.Limit < 0 || q.Limit > 1000) {
			t.Errorf("%q: %+v", raw, q)
		}
		q, err := parseQuery(v, 25, 1000)
		if err != nil {
			if image.KindOf(err) != image.Invalid {
				t.Errorf("%q: %v", raw, err)
			}
			return
		}
		if q.Limit < 0 || q.Limit > 1000 || len(q.Equals) > maxFilters || len(q.Sort) > len(sortKeys) {
			t.Errorf("%q: %+v", raw, q)
		}
		if err := q.Validate(); err != nil {
			t.Errorf("%q was accepted, but the registry refuses it: %v", raw, err)
		}
	})
}

func FuzzFilterValues(f *testing.F) {
	f.Add("a", `b,"c"`)
	f.Add("", `\"in:`)
	f.Fuzz(func(t *testing.T, a, b string) {
		if strings.HasSuffix(a, `\`) || strings.HasSuffix(b, `\`) { // as in Glance, a backslash has no escape
			return
		}
		quote := func(v string) string { return `"` + strings.ReplaceAll(v, `"`, `\"`) + `"` }
		for filter, want := range map[string][]string{"eq:" + a: {a}, "in:" + quote(a) + ",plain," + quote(b): {a, "plain", b}} {
			if got, err := parseFilterValues(filter); !slices.Equal(got, want) {
				t.Errorf("%q gives %q, %v", filter, got, err)
			}
		}
	})
}

// A time means the same as for package time, in whole microseconds.
func FuzzISOTime(f *testing.F) {
	for _, s := range []string{
		"2020-02-29T23:59:59Z", "2020-01-01T00:00:00,5-00:30", "20200101 1200+02", "2021-02-29",
		"2020-01-01T00:00:00.000249Z", "2020-01-01T23:59:59.99999999999999999Z",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseISOTime(s)
		if again, _ := parseISOTime(got.Format(time.RFC3339Nano)); err == nil && !again.Equal(got) {
			t.Errorf("%q gives %s, and then %s", s, got, again)
		}
		want, wantErr := time.Parse(time.RFC3339, s)
		_, offset := want.Zone()
		// Package time also accepts the year 0, an hour with one digit, and an offset of a day.
		if wantErr != nil || s[13] != ':' || want.Year() < 2 || want.Year() > 9998 || max(offset, -offset) >= 24*3600 {
			return
		}
		if err != nil || !got.Equal(want.Truncate(time.Microsecond)) {
			t.Errorf("%q gives %s, %v", s, got, err)
		}
	})
}

func FuzzBlockList(f *testing.F) {
	f.Add("0-3,17", int64(20))
	f.Add("4294967295-4294967295", int64(1)<<32)
	f.Fuzz(func(t *testing.T, s string, count int64) {
		list, err := parseBlockList(s, count)
		if err == nil && (len(list) == 0 || len(list) > maxBlocks) {
			t.Errorf("%q: %d blocks", s, len(list))
		}
		for _, n := range list {
			if int64(n) >= count {
				t.Errorf("%q: block %d of %d", s, n, count)
			}
		}
	})
}
