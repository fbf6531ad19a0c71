"""The controller's decisions about ACLs, quotas, delegation tokens and SCRAM users."""
