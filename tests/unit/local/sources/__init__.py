"""Sources of services beside the configuration files."""
