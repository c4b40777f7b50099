package commands

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"

	"github.com/dustin/go-humanize"
)

type imageList struct {
	loginFlags
	Names        []string          `arg:"" optional:"" name:"name" help:"Only images with these names, which can contain * and ?."`
	Visibility   *string           `enum:"public,private,shared,community,all" placeholder:"VISIBILITY" help:"public, private, shared, community or all (default: all except the community images of other projects)."`
	Status       *string           `enum:"queued,saving,uploading,importing,active,deactivated,killed" placeholder:"STATUS" help:"Only images with this status, such as active or queued."`
	DiskFormat   string            `placeholder:"FORMAT" help:"Only images with this disk format."`
	Owner        *string           `placeholder:"ID" help:"Only images of the project with this id. Without it, an admin gets the images of all projects."`
	MemberStatus *string           `enum:"accepted,pending,rejected,all" placeholder:"STATUS" help:"Of the images shared with your project: accepted (the default), pending, rejected or all."`
	Tag          []string          `sep:"none" help:"Only images with this tag. Repeat the flag for several tags."`
	Property     map[string]string `short:"p" mapsep:"none" placeholder:"NAME=VALUE" help:"Only images with this property. Repeat the flag for several."`
	Hidden       bool              `help:"List the hidden images instead of the others."`
	Sort         string            `enum:"name,size,created,updated" default:"name" help:"name; or size, created or updated, with the largest or newest first."`
	Limit        uint              `placeholder:"N" help:"Print only the first images (default: all)."`
	IDs          bool              `name:"ids" help:"Print only the ids, one on each line."`
	jsonFlag
}

func (c imageList) Run(ctx context.Context, out io.Writer) error {
	query, err := c.query()
	if err != nil {
		return err
	}
	if c.IDs && c.JSON {
		return imageapi.Errorf(imageapi.Usage, "--ids and --json can't be used together")
	}
	api := apiFlags{loginFlags: c.loginFlags}
	return api.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		selection := imageapi.Selection{Query: query, Names: c.Names, Sort: c.Sort, Limit: c.Limit}
		list, total, err := s.ListSorted(ctx, selection)
		if err != nil {
			return err
		}
		err = c.print(out, list)
		if total < 0 {
			api.printStatus("these are the first %d images; more exist", len(list))
		} else if len(list) < total {
			api.printStatus("these are the first %d of %d images", len(list), total)
		}
		return err
	})
}

// listParameters have a meaning of their own in a list request, so they can't select a property.
var listParameters = []string{"limit", "marker", "sort", "sort_key", "sort_dir"}

// query returns the filters that the service applies.
func (c imageList) query() (url.Values, error) {
	//mutate:false TestImagesAreListedShownAndDeleted
	if c.Owner != nil && *c.Owner == "" { // an unset variable in a script must not select all projects
		return nil, imageapi.Errorf(imageapi.Usage, "--owner is empty")
	}
	q := url.Values{"tag": c.Tag}
	for name, value := range c.Property {
		if slices.Contains(listParameters, name) {
			return nil, imageapi.Errorf(imageapi.Usage, "the Image API can't select images by a property with the name %s", name)
		}
		q.Set(name, value)
	}
	for name, value := range map[string]*string{
		"visibility": c.Visibility, "status": c.Status, "member_status": c.MemberStatus,
		"disk_format": &c.DiskFormat, "owner": c.Owner,
	} {
		if value != nil && *value != "" {
			q.Set(name, *value)
		}
	}
	if c.Hidden {
		q.Set("os_hidden", "true")
	}
	if len(c.Names) == 1 && !strings.ContainsAny(c.Names[0], "*?") {
		q.Set("name", imageapi.NameFilter(c.Names[0]))
	}
	return q, nil
}

func (c imageList) print(out io.Writer, list []imageapi.Record) error {
	if c.JSON {
		return printJSON(out, list)
	}
	if c.IDs {
		for _, m := range list {
			if _, err := fmt.Fprintln(out, usertext.Line(m.Text("id"))); err != nil {
				return err
			}
		}
		return nil
	}
	//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/images "format" => "disk format"
	t := newTable(out, "id", "name", "status", "format", "size", "visibility", "created")
	for _, m := range list {
		size := ""
		if m["size"] != nil {
			size = humanize.IBytes(uint64(m.Size()))
		}
		text := func(name string) string { return usertext.Line(m.Text(name)) }
		day, _, _ := strings.Cut(text("created_at"), "T")
		t.AppendRow([]any{text("id"), text("name"), text("status"), text("disk_format"), size, text("visibility"), day})
	}
	t.Render()
	return nil
}
