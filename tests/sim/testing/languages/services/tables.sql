create table payments (id text primary key, details jsonb)
