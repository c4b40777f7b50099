// Package usercommands runs each command and flag for users in clouds as they are: with a real Glance, behind proxies,
// and with restricted logins. Mocks of Glance hide the faults that these tests find.
//
// table_servers_test.go has the commands. Add a row there for each new flag. The long tests run the whole table in all
// clouds. CI runs its first group in two of them.
//
// installation_servers_test.go runs the whole table in an installation like those in production, also in CI. It then
// checks which way the data of each client takes.
//
// newcloud_servers_test.go builds a cloud with the commands of docs/new-cloud.md.
package usercommands
