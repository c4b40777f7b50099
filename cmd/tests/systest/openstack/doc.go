// Package openstack tests Glimpse with the other programs of OpenStack: the stock clients, Keystone, Nova, Cinder and
// Barbican, and a Glance on the same database. It also tests imports and events.
package openstack
