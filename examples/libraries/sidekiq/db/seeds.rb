Product.find_or_create_by!(name: "book") { |product| product.copies = 100 }
