package commands

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// age is a duration that may also have the unit d, for days.
type age time.Duration

func (a *age) UnmarshalText(text []byte) error {
	d, err := time.ParseDuration(string(text))
	if days, isDays := strings.CutSuffix(string(text), "d"); isDays {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 16)
		d = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || d < 0 {
		return errors.New("use a time such as 90m, 12h or 30d")
	}
	*a = age(d)
	return nil
}

// moment is a time as people write it. So "14:03" lasts for a minute, and a date for a day.
type moment struct {
	first, last time.Time
	isSoon      bool // a time without a date that lies in the next hour
}

// startBefore returns the start of a range. If the end is yesterday's time, so is a start in the next hour.
func (m moment) startBefore(end moment) time.Time {
	if m.isSoon && !end.first.IsZero() && m.first.Sub(end.last) > 12*time.Hour {
		return m.first.AddDate(0, 0, -1)
	}
	return m.first
}

func (m *moment) UnmarshalText(text []byte) (err error) {
	*m, err = parseMoment(string(text), time.Now())
	return err
}

// parseMoment takes a time without a zone as local, and a time without a date as the latest such time.
func parseMoment(text string, now time.Time) (moment, error) {
	var a age
	if a.UnmarshalText([]byte(text)) == nil {
		t := now.Add(-time.Duration(a))
		return moment{first: t, last: t}, nil
	}
	for _, form := range []struct {
		layout string
		length time.Duration
	}{
		{time.RFC3339, time.Second},
		{"2006-01-02T15:04:05", time.Second},
		{"2006-01-02T15:04", time.Minute},
		{time.DateOnly, 24 * time.Hour},
		{time.TimeOnly, time.Second},
		{"15:04", time.Minute},
	} {
		t, err := time.ParseInLocation(form.layout, strings.Replace(text, " ", "T", 1), now.Location())
		if err != nil {
			continue
		}
		lacksDate := t.Year() == 0
		if lacksDate {
			t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
			if t.After(now.Add(time.Hour)) { // a range may end a little in the future
				t = t.AddDate(0, 0, -1)
			}
		}
		return moment{t, t.Add(form.length - time.Millisecond), lacksDate && t.After(now)}, nil
	}
	return moment{}, errors.New("use a time such as 14:03, '2026-12-30 14:03' or 2026-12-30T14:03:00Z, or an age such as 2h or 7d")
}

// useZoneRule sets the local time zone if tz is a rule of POSIX, such as JST-9. Go knows only names, and uses UTC for
// other values. But Go reads such a rule at the end of a zone file (RFC 8536), and ignores an invalid one.
func useZoneRule(tz string) {
	if !strings.ContainsAny(tz, "0123456789") || time.Local.String() != "UTC" {
		return
	}
	const onlyUTC = "\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00UTC\x00" // 1 zone, 4 bytes of names
	file := "TZif" + strings.Repeat("\x00", 32) + onlyUTC + "\n" + strings.TrimPrefix(tz, ":") + "\n"
	if zone, err := time.LoadLocationFromTZData(tz, []byte(file)); err == nil {
		time.Local = zone
	}
}
