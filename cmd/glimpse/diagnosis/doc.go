// Package diagnosis describes what an operator must repair. The status page, glimpse top, glimpse doctor and the alerts
// share its types.
package diagnosis
