package swift

import "glimpse/registry/base/configparser"

// FormatAccount returns one section of config_file as a file of its own. The text has only the settings that the login uses,
// because comments and [DEFAULT] can contain the passwords of other accounts.
func FormatAccount(sec *configparser.Section) string {
	secret := "key"
	if c, _ := parseAccount(sec, 0); c.AppID != "" { // ReadAccounts reports the error
		secret = "application_credential_secret"
	}
	return sec.Format("auth_address", "auth_version", "user", "application_credential_id", secret,
		"user_domain_id", "user_domain_name", "project_domain_id", "project_domain_name")
}
