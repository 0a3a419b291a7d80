"""The campaign, which checks that each record is stored once while the cluster is disturbed."""
