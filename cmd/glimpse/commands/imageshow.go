package commands

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"

	"github.com/dustin/go-humanize"
)

type imageShow struct {
	loginFlags
	jsonFlag
	Image string `arg:"" help:"Id or name of the image."`
}

// shownImage keeps the record apart from the rest, because users choose the names of properties.
type shownImage struct {
	Image       imageapi.Record `json:"image"`
	CachedOn    *[]string       `json:"cached_on"`    // nil: the service does not tell this user
	InstantBoot *bool           `json:"instant_boot"` // nil: the same
}

func (c imageShow) Run(ctx context.Context, out io.Writer) error {
	api := apiFlags{loginFlags: c.loginFlags}
	return api.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		m, err := s.FindRecord(ctx, c.Image)
		if err != nil {
			return err
		}
		shown := shownImage{Image: m}
		// The cache comes first, because a node reads the beginning of the image to answer the second question.
		if shown.CachedOn, err = s.CachedOn(ctx, m.Text("id")); err != nil && ctx.Err() == nil {
			api.printStatus("warning: it is unknown where the image is cached: %v", err)
		}
		if shown.InstantBoot, err = s.BootsAtOnce(ctx, m.Text("id")); err != nil && ctx.Err() == nil {
			api.printStatus("warning: it is unknown whether the image can boot at once: %v", err)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if c.JSON {
			return printJSON(out, shown)
		}
		shown.print(out)
		return nil
	})
}

// firstAttributes come before the others, which are sorted by name.
var firstAttributes = []string{
	"id", "name", "status", "visibility", "owner", "disk_format", "container_format", "size", "virtual_size", "created_at", "updated_at",
}

// print draws no frame, because a hash is wider than most terminals.
func (s shownImage) print(out io.Writer) {
	row := func(name, value string) {
		fmt.Fprintln(out,
			strings.TrimRight(fmt.Sprintf("%-20s %s", usertext.Line(name)+":", usertext.Line(value)), " "))
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Image)), func(name string) bool {
		return slices.Contains(firstAttributes, name) || name == "self" || name == "file" || name == "schema"
	})
	for _, name := range slices.Concat(firstAttributes, others) {
		value := describeValue(s.Image[name])
		if n, ok := s.Image[name].(float64); ok && (name == "size" || name == "virtual_size") {
			value = fmt.Sprintf("%s (%s bytes)", humanize.IBytes(uint64(n)), value)
		}
		row(name, value)
	}
	if s.CachedOn != nil || s.InstantBoot != nil {
		fmt.Fprintln(out) // no property can imitate an empty line
	}
	switch {
	case s.CachedOn == nil:
	case len(*s.CachedOn) == 0:
		row("cached on", "no node, or only in part")
	default:
		row("cached on", strings.Join(*s.CachedOn, ", "))
	}
	if s.InstantBoot != nil {
		row("instant boot", map[bool]string{true: "yes, with glimpse mount", false: "no"}[*s.InstantBoot])
	}
}

// describeValue returns a value of a record as text.
func describeValue(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case []any:
		var all []string
		for _, element := range v {
			all = append(all, describeValue(element))
		}
		return strings.Join(all, ", ")
	}
	b, _ := json.Marshal(v) // the value comes from JSON
	return string(b)
}
