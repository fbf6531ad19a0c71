from odradek.io.web.registry.service import SchemaRegistry as SchemaRegistry
