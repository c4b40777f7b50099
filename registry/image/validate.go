package image

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits contains the quotas and the allowed formats.
type Limits struct {
	Properties, Tags, Members, Locations int // maximum numbers; negative: no limit
	SizeCap                              int64
	DiskFormats, ContainerFormats        []string
}

// DefaultLimits returns the defaults of Glance.
func DefaultLimits() Limits {
	return Limits{
		Properties: 128, Tags: 128, Members: 128, Locations: 10,
		SizeCap:          1 << 40,
		DiskFormats:      []string{"ami", "ari", "aki", "vhd", "vhdx", "vmdk", "raw", "qcow2", "vdi", "iso", "ploop"},
		ContainerFormats: []string{"ami", "ari", "aki", "bare", "ovf", "ova", "docker", "compressed"},
	}
}

// Maximum lengths in characters.
const (
	maxName    = 255
	maxTag     = 255
	maxOwner   = 255
	maxPropKey = 255
)

// Validate checks the formats, ranges and lengths of a new record. Its errors are Invalid.
func Validate(m Image, l Limits) error {
	switch m.Visibility {
	case Private, Public, Shared, Community:
	default:
		return Errorf(Invalid, "Invalid value for visibility: it is not one of community, public, private, shared.")
	}
	if err := cmp.Or(checkAllowed("disk_format", m.DiskFormat, l.DiskFormats), checkAllowed("container_format", m.ContainerFormat, l.ContainerFormats)); err != nil {
		return err
	}
	for name, n := range map[string]int64{"min_disk": m.MinDisk, "min_ram": m.MinRAM} {
		if n < 0 || n > math.MaxInt32 {
			return Errorf(Invalid, "'%s' value out of range: it must be between 0 and %d.", name, math.MaxInt32)
		}
	}
	if _, err := m.ExpectedHash(); err != nil {
		return err
	}
	return checkTexts(m)
}

// ValidateChange checks only changed fields. So users can rename images with other values that were allowed once.
func ValidateChange(before, after Image, l Limits) error {
	c := after
	if c.Visibility == before.Visibility {
		c.Visibility = Private
	}
	for _, f := range []struct{ is, was **string }{
		{&c.Name, &before.Name}, {&c.Owner, &before.Owner}, {&c.DiskFormat, &before.DiskFormat}, {&c.ContainerFormat, &before.ContainerFormat},
	} {
		if *f.is != nil && *f.was != nil && **f.is == **f.was {
			*f.is = nil
		}
	}
	if c.MinDisk == before.MinDisk {
		c.MinDisk = 0
	}
	if c.MinRAM == before.MinRAM {
		c.MinRAM = 0
	}
	had := make(map[string]bool, len(before.Tags))
	for _, t := range before.Tags {
		had[t] = true
	}
	c.Tags = slices.DeleteFunc(slices.Clone(after.Tags), func(t string) bool { return had[t] })
	c.Properties = maps.Clone(after.Properties)
	maps.DeleteFunc(c.Properties, func(k, v string) bool { old, had := before.Properties[k]; return had && old == v })
	return Validate(c, l)
}

func checkAllowed(name string, v *string, allowed []string) error {
	if v == nil || slices.Contains(allowed, *v) {
		return nil
	}
	return Errorf(Invalid, "Invalid value for %s: it is not one of %s.", name, strings.Join(allowed, ", "))
}

func checkTexts(m Image) error {
	err := cmp.Or(checkOptionalText("name", m.Name, maxName), checkOptionalText("owner", m.Owner, maxOwner))
	for _, t := range m.Tags {
		err = cmp.Or(err, checkText("tag", t, maxTag))
	}
	for k, v := range m.Properties {
		err = cmp.Or(err, checkText("property name", k, maxPropKey), checkText("property value", v, math.MaxUint16))
	}
	return err
}

func checkOptionalText(name string, v *string, most int) error {
	if v == nil {
		return nil
	}
	return checkText(name, *v, most)
}

func checkText(name, s string, most int) error {
	switch {
	case utf8.RuneCountInString(s) > most:
		return Errorf(Invalid, "The %s is longer than %d characters.", name, most)
	case strings.ContainsFunc(s, func(r rune) bool { return r > 0xFFFF || r == 0 }):
		return Errorf(Invalid, "The %s holds a character that can't be stored: NUL, or one of 4 bytes in UTF-8.", name)
	}
	return nil
}
