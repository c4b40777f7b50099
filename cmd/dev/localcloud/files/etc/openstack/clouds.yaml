# The users of the cloud. OS_CLOUD selects one.
clouds:
  admin: &user
    auth: {auth_url: http://127.0.0.1:5000/v3, username: admin, project_name: admin, password: secret, user_domain_id: default, project_domain_id: default}
    compute_api_version: "2.95"
  demo:
    <<: *user
    auth: {auth_url: http://127.0.0.1:5000/v3, username: demo, project_name: demo, password: secret, user_domain_id: default, project_domain_id: default}
  alt:
    <<: *user
    auth: {auth_url: http://127.0.0.1:5000/v3, username: alt, project_name: alt, password: secret, user_domain_id: default, project_domain_id: default}
