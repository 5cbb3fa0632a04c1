"""Recipes for `picluster services add`: their format and their questions. The recipes are in `inventory/services`."""
