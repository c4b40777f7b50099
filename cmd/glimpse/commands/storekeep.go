package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/services/keeping"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/usertext"
	"glimpse/registry/base/yamlfile"
	"glimpse/registry/image"

	"github.com/dustin/go-humanize"
)

type storeKeep struct {
	configFlags
	jsonFlag
	Rule   []string `help:"Try a rule such as '{tag: golden}' instead of the configured ones." sep:"none" placeholder:"RULE"`
	Stores []string `arg:"" optional:"" help:"Ids of stores (default: all with rules)."`
}

func (c storeKeep) Run(ctx context.Context, out io.Writer) error {
	tried, err := c.parseRules()
	if err != nil {
		return err
	}
	for _, w := range image.DescribeUselessRules("--rule", tried) {
		printWarning(w.String())
	}
	return c.withStoresFor(ctx, storage.Reading, func(ctx context.Context, w *storage.Admin) error {
		rules, err := c.selectRules(ctx, w, tried)
		if err != nil {
			return err
		}
		stores := c.Stores
		if len(stores) == 0 {
			stores = rules.StoreIDs()
		}
		all, err := keeping.Preview(ctx, w.DB.Keeping, w.DB.Images, rules, stores, w.CopyLimits())
		if err != nil {
			return err
		}
		slices.SortStableFunc(all, func(a, b keeping.Forecast) int { return strings.Compare(a.Store, b.Store) })
		if c.JSON {
			return printJSON(out, all)
		}
		printForecasts(out, stores, all)
		return nil
	})
}

// parseRules reads --rule as the key keep would.
func (c storeKeep) parseRules() ([]image.Rule, error) {
	if len(c.Rule) > 0 && len(c.Stores) == 0 {
		return nil, errors.New("name the store for --rule")
	}
	var section struct {
		Rules []image.Rule `yaml:"keep"`
	}
	key := settings.Keys(&section)[0]
	n, err := yamlfile.Parse([]byte("[" + strings.Join(c.Rule, ", ") + "]"))
	if err != nil || key.Decode(n) != nil {
		return nil, errors.New("--rule: use a form such as '{tag: golden, visibility: public}'; " +
			"the conditions are tag, property, visibility, owner and name")
	}
	if len(c.Rule) > len(section.Rules) {
		return nil, errors.New("--rule: a rule is empty")
	}
	return section.Rules, errors.Join(image.CheckRules(section.Rules)...)
}

// selectRules returns the rules that are tried, or else those of the cluster.
func (c storeKeep) selectRules(ctx context.Context, w *storage.Admin, tried []image.Rule) (*keeping.RuleSet, error) {
	own := map[string]keeping.StoreRules{}
	for _, id := range c.Stores {
		if _, err := w.FindStore(id); err != nil {
			return nil, err
		}
		own[id] = keeping.StoreRules{Rules: tried}
	}
	if len(tried) > 0 {
		return keeping.NewRuleSet(w.Stores(), own, nil), nil
	}
	return w.KeepRules(ctx)
}

// printForecasts lists the copies that the stores lack, and adds a line with the sums of each store.
func printForecasts(out io.Writer, stores []string, all []keeping.Forecast) {
	if len(stores) == 0 {
		fmt.Fprintln(out, "No store has the key keep. To try a rule: glimpse store keep STORE --rule '{tag: golden}'")
	}
	t := newTable(out, "store", "image", "name", "size", "action", "reason")
	for _, f := range all {
		if f.Action != keeping.Present {
			t.AppendRow([]any{f.Store, f.Image, usertext.Line(f.Name), humanize.IBytes(uint64(f.Bytes)), f.Action, usertext.Line(f.Reason)})
		}
	}
	if t.Length() > 0 {
		t.Render()
	}
	for _, id := range stores {
		count, bytes := map[keeping.Action]int{}, map[keeping.Action]int64{}
		for _, f := range all {
			if f.Store == id {
				count[f.Action]++
				bytes[f.Action] += f.Bytes
			}
		}
		fmt.Fprintf(out, "%s: %d to copy (%s), %d skipped, %d already in the store\n",
			id, count[keeping.Copy], humanize.IBytes(uint64(bytes[keeping.Copy])), count[keeping.Skip], count[keeping.Present])
	}
}
