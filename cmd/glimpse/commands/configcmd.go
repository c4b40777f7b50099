package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/usertext"
)

type configCmd struct {
	opsFlags
	jsonFlag
	Section string `arg:"" optional:"" help:"A key or a section, such as cache.disk (default: all)."`
	Changed bool   `help:"Print only the keys that a file, a variable or --set has set."`
	Next    bool   `help:"Print the settings of the next start, and don't ask the running node. --set implies this flag."`
}

func (c configCmd) Run(ctx context.Context, out io.Writer) error {
	s, err := c.findSettings(ctx)
	if err != nil {
		return err
	}
	s.Settings = slices.DeleteFunc(s.Settings, func(k config.Setting) bool {
		return c.Section != "" && !strings.HasPrefix(k.Key+".", c.Section+".")
	})
	if len(s.Settings) == 0 {
		return fmt.Errorf("the configuration has no key or section %q", c.Section)
	}
	s.Settings = slices.DeleteFunc(s.Settings, func(k config.Setting) bool { return c.Changed && k.Source == config.DefaultSource })
	if c.JSON {
		return printJSON(out, s)
	}
	var b strings.Builder
	whose := map[bool]string{true: "the running node", false: "the next start"}[s.Running]
	fmt.Fprintf(&b, "# settings of %s, with %s\n", whose, usertext.Line(cmp.Or(s.File, "no file")))
	for _, k := range s.Settings {
		fmt.Fprintf(&b, "%-64s # %s\n", usertext.Line(k.Key+": "+cmp.Or(k.Value, `""`)), usertext.Line(k.Source))
	}
	_, err = io.WriteString(out, b.String())
	return err
}

// findSettings prefers the running node, because its variables and flags can differ from those of this command.
func (c configCmd) findSettings(ctx context.Context) (s opsapi.Settings, err error) {
	var conf config.Config
	if c.At == "" {
		if conf, err = c.load(); err != nil {
			return s, err
		}
		if c.Next || len(c.Set) > 0 {
			return opsapi.NextSettings(conf), nil
		}
	}
	client, err := c.newClient()
	if err == nil {
		defer client.Close()
		s, err = c.askForSettings(ctx, client, conf)
	}
	if err != nil && c.At == "" {
		return opsapi.NextSettings(conf), nil
	}
	return s, err
}
