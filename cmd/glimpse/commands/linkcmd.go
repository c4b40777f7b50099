package commands

import (
	"context"
	"fmt"
	"io"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

type imageLinkCmd struct {
	loginFlags
	quietFlag
	Image   string         `arg:"" help:"Id or name of the image."`
	Raw     bool           `help:"Link to the disk that a guest sees instead of the file. The nodes decode qcow2 images."`
	Short   bool           `help:"Make a link with at most 255 characters and without a query, as some BMCs need for virtual media."`
	Expires *time.Duration `placeholder:"DURATION" help:"Time for which the link is valid (default: 1h, or less if the service allows less)."`
}

func (c imageLinkCmd) Run(ctx context.Context, out io.Writer) error {
	var lifetime time.Duration
	if c.Expires != nil {
		//mutate:false TestLinkHasLifetimeAndContentOfItsFlags
		if lifetime = *c.Expires; lifetime < time.Second {
			return imageapi.Errorf(imageapi.Usage, "set --expires to at least 1s")
		}
	}
	return apiFlags{loginFlags: c.loginFlags, quietFlag: c.quietFlag}.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		m, err := s.FindImage(ctx, c.Image)
		if err != nil {
			return err
		}
		//mutate:replace TestLinkHasLifetimeAndContentOfItsFlags Lifetime: lifetime => Lifetime: lifetime * 0
		//mutate:replace TestLinkHasLifetimeAndContentOfItsFlags c.Raw => false
		link, err := s.MakeLink(ctx, m.ID, imageapi.LinkOptions{Raw: c.Raw, Short: c.Short, Lifetime: lifetime})
		if imageapi.CodeOf(err) == imageapi.NotFound { // the image was there a moment ago
			return fmt.Errorf("links need a Glimpse node, and an image with data: %w", err)
		}
		if err != nil {
			return err
		}
		c.printStatus("everybody who has this link can download the image until %s", link.Expires.Local().Format("2006-01-02 15:04:05 MST"))
		_, err = fmt.Fprintln(out, link.URL)
		return err
	})
}
