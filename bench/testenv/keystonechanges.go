package testenv

import "testing"

// AddServiceUser adds a user with the roles service and member in the project service, until the end of the test. It
// returns a function that changes the password, which also ends the tokens of the user.
func (k *KeystoneServer) AddServiceUser(t testing.TB, name, password string) (setPassword func(string)) {
	t.Helper()
	id := k.create(t, "users", "user", object{"name": name, "password": password, "domain_id": "default"})
	t.Cleanup(func() { k.call(t, "DELETE", "/users/"+id, nil) })
	for _, role := range []string{"service", "member"} {
		k.call(t, "PUT", "/projects/"+k.ProjectID(t, "service")+"/users/"+id+"/roles/"+k.find(t, "roles", role), nil)
	}
	return func(password string) { k.call(t, "PATCH", "/users/"+id, object{"user": object{"password": password}}) }
}

// MoveImageEndpoint gives the Image service of SetImageEndpointIn another address.
func (k *KeystoneServer) MoveImageEndpoint(t testing.TB, region, url string) {
	t.Helper()
	found := k.call(t, "GET", "/endpoints?service_id="+k.image+"&region_id="+region, nil)
	for _, e := range found["endpoints"].([]any) {
		k.call(t, "PATCH", "/endpoints/"+e.(object)["id"].(string), object{"endpoint": object{"url": url}})
	}
}
