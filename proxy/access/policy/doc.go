// Package policy decides whether a caller may perform an action on an image. It implements the
// rule language of oslo.policy, Glance's default rules, and Glance's protection of custom
// properties, so that an operator can use the files of Glance. The package uses no files and no
// clock.
//
// Guarantees: evaluation never fails, and its time is bounded. A rule with a mistake refuses
// every request. Mistakes are syntax errors, references to missing rules or in a circle, and
// checks that Glance can't evaluate. An action without a rule is refused.
package policy
