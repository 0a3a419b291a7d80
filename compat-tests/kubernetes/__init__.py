"""The Helm chart and the plain manifest."""
