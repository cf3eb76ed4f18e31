MIGRATION = ""
OPEN = "new"
SHIPPABLE = ["new"]
