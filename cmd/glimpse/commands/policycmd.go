package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/api"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

type policyCmd struct {
	Check policyCheck `cmd:"" help:"Explain whether the policy allows an action, and which part of the rule decides."`
	List  policyList  `cmd:"" help:"Print all policy rules in the format of a policy file."`
}

// loadPolicy returns the rules of the policy files. It prints the mistakes in them.
func (f configFlags) loadPolicy(errs io.Writer) (*policy.Engine, error) {
	c, err := f.load()
	if err != nil {
		return nil, err
	}
	if c.Registry.Upstream != "" {
		return nil, errors.New("registry.url is the address of an Image service, and that service has its own policy")
	}
	e, err := policyfiles.Load(c)
	if e == nil {
		return nil, err
	}
	if err != nil {
		fmt.Fprintf(errs, "glimpse: some rules have mistakes and refuse every request: %v\n", err)
	}
	return e, nil
}

type policyList struct {
	configFlags
	Changed bool `help:"Print only the rules of your policy files."`
}

func (c policyList) Run(out io.Writer) error {
	e, err := c.loadPolicy(os.Stderr)
	if err != nil {
		return err
	}
	for _, r := range e.Rules() {
		source := "  # default"
		if r.Overridden {
			source = ""
		}
		if c.Changed && !r.Overridden {
			continue
		}
		if _, err := fmt.Fprintf(out, "%q: %q%s\n", r.Name, r.Text, source); err != nil {
			return err
		}
	}
	return nil
}

type policyCheck struct {
	configFlags
	As         []string `help:"Roles of the caller. As in Keystone, admin includes member, and member includes reader." required:"" placeholder:"ROLE"`
	Project    string   `help:"Id of the caller's project (default: any project)." default:"any" placeholder:"ID"`
	User       string   `help:"Id of the caller." placeholder:"ID"`
	ExactRoles bool     `help:"Use only the given roles, without those that they include."`
	Rule       string   `arg:"" help:"Name of the rule, such as download_image." suggest:"rules"`
	Image      string   `arg:"" optional:"" help:"Id or name of an image in the database (default: a shared image of the caller's project)."`
}

// errRefused makes the command fail, so that scripts can use its exit code.
var errRefused = imageapi.Errorf(imageapi.NotAllowed, "the action is refused")

func (c policyCheck) Run(ctx context.Context, out io.Writer) error {
	e, err := c.loadPolicy(os.Stderr)
	if err != nil {
		return err
	}
	rule, ok := e.Rule(c.Rule)
	if !ok {
		return fmt.Errorf("there is no rule %q; glimpse policy list prints all rules", c.Rule)
	}
	subject, err := c.loadImage(ctx)
	if err != nil {
		return err
	}
	if !c.explain(out, e, rule, subject) {
		return errRefused
	}
	return nil
}

type policySubject struct {
	image      image.Image
	membership image.MemberStatus // of the caller's project; "": none
}

// loadImage reads the image from the database. Without an id, it returns one of the caller's project.
func (c policyCheck) loadImage(ctx context.Context) (s policySubject, err error) {
	if c.Image == "" {
		s.image = image.Image{Status: image.Active, Visibility: image.Shared}
		if c.Project != "" {
			s.image.Owner = &c.Project
		}
		return s, nil
	}
	err = c.withSchema(ctx, storage.Reading, func(db *sqlstore.DB) error {
		if s.image, err = imagenames.Find(ctx, db, c.Image); err != nil {
			return err
		}
		member, err := db.Images.Member(ctx, s.image.ID, c.Project)
		s.membership = member.Status
		if image.KindOf(err) == image.NotFound {
			err = nil
		}
		return err
	})
	return s, err
}

func (c policyCheck) credentials() policy.Credentials {
	roles := slices.Clone(c.As)
	if !c.ExactRoles {
		for _, implied := range [][2]string{{"admin", "member"}, {"member", "reader"}} {
			if slices.Contains(roles, implied[0]) && !slices.Contains(roles, implied[1]) {
				roles = append(roles, implied[1])
			}
		}
	}
	return policy.Credentials{UserID: c.User, ProjectID: c.Project, Roles: roles}
}

func (c policyCheck) explain(out io.Writer, e *policy.Engine, rule policy.Rule, s policySubject) (allowed bool) {
	k, m := c.credentials(), s.image
	isAdmin, member := e.IsAdmin(k), c.Project
	isVisible := m.VisibleTo(c.Project, isAdmin, s.membership != "")
	if !isVisible { // the target takes its project for a member, because the API has refused strangers before
		member = m.OwnerID()
	}
	mayRead := func(name string) bool { return e.AllowsProperty(name, policy.ReadProperty, k) }
	allowed, reasons := e.Explain(c.Rule, k, api.PolicyTarget(m, member, mayRead))
	var further string
	switch {
	case !isVisible:
		further = "The project can't see this image, so the API answers 404 before it evaluates the rule."
	case allowed && api.ChangesImage(c.Rule) && !isAdmin && !m.OwnedBy(c.Project):
		further = "The rule allows it, but only the project that owns an image, or an admin, can change the image."
	}
	verdict := "refused"
	if allowed = allowed && further == ""; allowed {
		verdict = "allowed"
	}
	source := "a default rule"
	if rule.Overridden {
		source = "from your policy files"
	}
	fmt.Fprintf(out, "%s: %s for the roles %s in %s, on %s\n\n%s is %s:\n  %s\n\n", verdict, c.Rule, strings.Join(k.Roles, ", "), describeProject(c.Project), c.describeImage(m), c.Rule, source, cmp.Or(usertext.Lines(rule.Text), `"" (allows everybody)`))
	if further = strings.TrimSpace(c.describeMembership(s, isVisible) + "\n" + further); further != "" {
		fmt.Fprintf(out, "%s\n\n", further)
	}
	fmt.Fprintln(out, "These checks decide the result of the rule:")
	printReasons(out, reasons, "  ")
	return allowed
}

func (c policyCheck) describeMembership(s policySubject, isVisible bool) string {
	member := "The project is a member of the image, with the status " + usertext.Line(string(s.membership)) + "."
	switch isShared := s.image.Visibility == image.Shared; {
	case c.Project == "" || s.image.OwnedBy(c.Project) || !isShared && s.membership == "":
		return ""
	case !isShared:
		return member + " Members count only while the visibility is shared."
	case s.membership == "" && isVisible:
		return "The project is not a member of the image. The caller can see the image anyway, so member_id matches."
	case s.membership == "":
		return "The project is not a member of the image. A member must be the id of a project, not its name."
	case s.membership != "accepted":
		return member + " By default, the project's lists show only accepted images."
	}
	return member
}

func describeProject(id string) string {
	if id == "" {
		return "no project"
	}
	return "project " + id
}

func (c policyCheck) describeImage(m image.Image) string {
	if c.Image == "" {
		return "an image of this project"
	}
	owner := "no project"
	if m.Owner != nil {
		owner = "project " + *m.Owner
	}
	return fmt.Sprintf("the %s image %s of %s", m.Visibility, m.ID, usertext.Line(owner))
}

func printReasons(out io.Writer, reasons []policy.Reason, indent string) {
	for _, r := range reasons {
		line := fmt.Sprintf("%s%-5v  %s", indent, r.True, r.Check)
		if r.Values != "" {
			line += "  (" + r.Values + ")"
		}
		fmt.Fprintln(out, usertext.Line(line))
		printReasons(out, r.Reasons, indent+"  ")
	}
}
