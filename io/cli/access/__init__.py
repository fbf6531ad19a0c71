"""The commands that control access: users, delegation tokens, ACLs and quotas."""
