package api

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/proxy/access/links"
	"glimpse/proxy/api/view"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/direct"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// defaultLinkLifetime is for links that a person passes on.
const defaultLinkLifetime = time.Hour

var errLinksOff = image.Errorf(image.Conflict, "This service makes no links, because its configuration has no links.keys.")

// linkRequest is a request that makes a link.
type linkRequest struct {
	request *request
	image   image.Image // set by load
	grant   links.Grant // set by newGrant
}

// getTempURL answers Glance's request for a temporary URL, with the checks in Glance's order. The caller downloads the data
// itself and follows no redirect, so the link names the caller's nearest node.
func getTempURL(r *request) error {
	if !r.server.isMultiStore() {
		return errSingleStore
	}
	store, err := r.storeOfPath()
	if err != nil {
		return err
	}
	l := linkRequest{request: r}
	//mutate:replace TestSettingsDecideAboutLinks "download_from_store", =>
	//mutate:replace TestSettingsDecideAboutLinks , "download_image" =>
	if err := l.load("download_from_store", "download_image"); err != nil {
		return err
	}
	//mutate:false TestTempURLAnswersInOrderOfGlance
	if !slices.Contains(view.StoreIDs(l.image), store) {
		return image.Errorf(image.NotFound, "The store %s has no copy of the image.", store)
	}
	options := r.server.cfg.Links()
	if !options.Enabled() {
		return errLinksOff
	}
	//mutate:replace TestLinkIsSignedForItsLifetime , options.MaxLifetime =>
	//mutate:replace TestLinkIsSignedForItsLifetime min(options.TempURLLifetime, => min(
	if err := l.newGrant(min(options.TempURLLifetime, options.MaxLifetime)); err != nil {
		return err
	}
	link := r.publicEndpoint() + l.target(options)
	if node, ok := r.chooseTarget(direct.Download{ImageID: l.image.ID, Link: true}); ok {
		link = node.Endpoint + l.target(options) + "&" + ticketParameter + "=" + node.Ticket
	}
	return l.respond(store, link)
}

// getLink makes a link for another machine and a longer time. So the link has the address of the service, not of a node.
func getLink(r *request) error {
	l := linkRequest{request: r}
	//mutate:replace TestSettingsDecideAboutLinks "download_image" =>
	if err := l.load("download_image"); err != nil {
		return err
	}
	options := r.server.cfg.Links()
	if !options.Enabled() {
		return errLinksOff
	}
	lifetime, err := l.requestedLifetime(options.MaxLifetime)
	if err != nil {
		return err
	}
	if err := l.newGrant(lifetime); err != nil {
		return err
	}
	if l.grant.Raw, err = l.option("raw"); err != nil {
		return err
	}
	isShort, err := l.option("short")
	if err != nil {
		return err
	}
	if l.grant.Raw { // the maker can read the reason for a refusal, and a boot loader can't
		if _, _, err := r.openDisk(l.image, false); err != nil {
			return err
		}
	}
	r.http.Response.Header.Set(linkAddressHeader, "request")
	if r.server.cfg.PublicEndpoint != "" {
		r.http.Response.Header.Set(linkAddressHeader, "configured")
	}
	if !isShort {
		return l.respond("", r.publicEndpoint()+l.target(options))
	}
	link := r.publicEndpoint() + linkPrefix + l.image.ID + "/" + options.SignShort(l.grant) + "/" + l.fileName()
	if len(link) > links.MaxShortLength {
		return image.Errorf(image.Conflict, "The link would have %d characters instead of at most %d. The service needs a shorter address.",
			len(link), links.MaxShortLength)
	}
	return l.respond("", link)
}

func (l *linkRequest) option(name string) (bool, error) {
	query := l.request.http.QueryArgs()
	if !query.Has(name) {
		return false, nil
	}
	value, err := strconv.ParseBool(string(query.Peek(name)))
	if err != nil {
		return false, image.Errorf(image.Invalid, "The parameter %s must be true or false.", name)
	}
	return value, nil
}

func (l *linkRequest) requestedLifetime(longest time.Duration) (time.Duration, error) {
	query := l.request.http.QueryArgs()
	if !query.Has("expires_in") {
		//mutate:replace TestLinkIsSignedForItsLifetime , longest =>
		return min(defaultLinkLifetime, longest), nil
	}
	seconds, err := strconv.ParseUint(string(query.Peek("expires_in")), 10, 63)
	//mutate:false TestLinkLifetimeIsLimited
	if limit := int64(longest / time.Second); err != nil || seconds < 1 || int64(seconds) > limit {
		return 0, image.Errorf(image.Invalid, "A link can be valid for 1 to %d seconds (links.max_lifetime).", limit)
	}
	return time.Duration(seconds) * time.Second, nil
}

// load reads the image of the path if the caller may make a link to it. The user's own token must pass the rules.
// The roles of a service token count only for generate_image_temp_url, so a service gets no images that its user can't have.
func (l *linkRequest) load(rules ...string) error {
	r := l.request
	//mutate:replace TestNoRouteRevealsPrivateImageOfAnotherProject r.loadVisibleImage() => r.loadAnyImage(r.server.cfg.Images.Get)
	m, err := r.loadVisibleImage()
	if err != nil {
		return err
	}
	for _, rule := range rules {
		if err := r.caller.authorize(rule, m); err != nil {
			return err
		}
	}
	both := r.caller.credentials
	both.Roles = slices.Clone(both.Roles)
	for _, role := range both.ServiceRoles {
		both.Roles = append(both.Roles, strings.ToLower(role))
	}
	//mutate:false TestTempURLAnswersInOrderOfGlance
	if !r.caller.Anonymous && !r.caller.policy.Allows("generate_image_temp_url", both, r.caller.policyTarget(&m)) {
		return image.Errorf(image.Forbidden, "You are not authorized to complete generate_image_temp_url action.")
	}
	//mutate:false TestOnlyPermittedCallersGetLinks
	if m.Status != image.Active {
		return image.Errorf(image.Conflict, "The image is %s. Only active images have links.", m.Status)
	}
	l.image = m
	return nil
}

// newGrant uses the rights of an admin only if the link needs them. So an admin's link to a public image ends when the
// owner makes the image private.
func (l *linkRequest) newGrant(lifetime time.Duration) error {
	r, m := l.request, l.image
	withoutAdmin := request{server: r.server, ctx: r.ctx, caller: caller{Identity: r.caller.Identity}}
	visible, err := withoutAdmin.canSeeImage(m)
	l.grant = links.Grant{
		//mutate:replace TestLinkIsSignedForItsLifetime Add(lifetime) => Add(2 * lifetime)
		ImageID: m.ID, Created: m.CreatedAt.Unix(), Expires: time.Now().Add(lifetime).Unix(),
		//mutate:replace TestLinkEndsWithItsImage !visible => (!visible || true)
		Project: r.caller.ProjectID, User: r.caller.UserID, Admin: r.caller.isAdmin && !visible,
	}
	return err
}

var fileExtension = regexp.MustCompile(`^[a-z0-9]{1,16}$`)

// target returns the path and the query of a link.
func (l *linkRequest) target(options links.Options) string {
	return linkPrefix + l.image.ID + "/" + l.fileName() + "?" + links.Parameter + "=" + options.Sign(l.grant)
}

// fileName is for programs that choose the format by the name.
func (l *linkRequest) fileName() string {
	name := "image"
	if l.grant.Raw {
		name += ".raw"
	} else if format := l.image.DiskFormat; format != nil && fileExtension.MatchString(*format) {
		name += "." + *format
	}
	return name
}

func (l *linkRequest) respond(store, link string) error {
	r, m, g := l.request, l.image, l.grant
	expires := time.Unix(g.Expires, 0).UTC()
	r.server.cfg.Observer.LinkMade(notifications.Link{
		ImageID: m.ID, Owner: m.OwnerID(), StoreID: store, ProjectID: g.Project, UserID: g.User, Expires: expires,
	})
	body := map[string]any{"image_id": m.ID, "temp_url": link, "expires_at": expires.Format(time.RFC3339)}
	if store != "" {
		body["store_id"] = store
	}
	r.http.Response.Header.Set("Cache-Control", "no-store")
	return r.respondJSON(fasthttp.StatusOK, body)
}
