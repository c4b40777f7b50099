package importing

import (
	"context"

	"glimpse/proxy/images/importing/plugins"
	"glimpse/registry/image"
)

// applyPluginsAndJudge is applyPlugins for an import that asks for a check of its file.
func (s *Service) applyPluginsAndJudge(ctx context.Context, d plugins.Data, name string, roles []string) (plugins.Data, error) {
	before := d.Image
	fits, err := d.Judge(name) // a conversion would make a disk of every file
	if err != nil {
		return d, err
	}
	if d, err = s.applyPlugins(ctx, before, d, roles); err != nil {
		return d, err
	}
	if !fits && sameFormats(before, d.Image) { // a plugin may have unpacked the disk
		fits, err = d.Judge(name)
	}
	d.IsMisnamed = !fits
	return d, err
}

// withhold keeps an image with a misnamed file away from users. The import does not fail, because the client needs the data to
// make the right image: the client may not reach the URL, and a link may work only once.
func withhold(m *image.Image) {
	m.Visibility, m.Hidden = image.Private, true
	m.Properties[image.MisnamedProperty] = "true"
}
